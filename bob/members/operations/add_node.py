"""`add-node`: a bare host becomes a ready member, or one that was installed anew comes back.

The steps stand here in order: register the node, install what it needs, start its agents.

Until the node is a member it can be taken back: whatever Nomad has placed there meanwhile is placed
elsewhere. `Member` is the point of no return, and nothing in it can fail on the host's side, so no
operation is ever stuck half way with a host that died. From there on `remove-node` is the way out.
"""

from __future__ import annotations

import threading
from dataclasses import replace

from bob import logs
from bob.clients import consul as api
from bob.clients.nomad import Node
from bob.clients.ssh import KeyRefused
from bob.errors import BobError
from bob.firewall.publishing import publish
from bob.keys import FACTS
from bob.members import joining
from bob.members.joining import FAREWELL, Site, Wanted, with_node
from bob.members.removal.traces import forget, leave_rafts
from bob.operations.kind import Kind
from bob.operations.record import Request
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.provision import access, agents, install, secrets
from bob.provision.access import Access
from bob.provision.agents import NOMAD_UNIT
from bob.provision.host import ports, setup
from bob.provision.host.fitness import judge_clock, judge_host, refuse_unfit
from bob.provision.rendering import NodeFile
from bob.provision.wiping import wipe_script
from bob.state.node_material import remember_host, resolver_of, wanted_files
from bob.state.view import CLIENT, JOINING, MEMBER, SERVER, ClusterView, NodeSpec
from bob.waiting import Deadline, wait_for
from inventory import Cluster, NetworkName

_writing = threading.Lock()  # nodes that join side by side change the same two records
WIPE_SECONDS = 120.0
GOSSIP_SECONDS = 30.0  # until everybody has forgotten an agent that left
BOB_SERVICE = "bob"  # the service that every bob-agent registers for its node
LOOK_SECONDS = 0.2


class AddNode(Kind):
    """The target is the node's name; the parameters are those of `Wanted`."""

    name = "add-node"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        """See `Kind.scopes`. Several nodes may join side by side."""
        return (f"node/{request.target}",)

    def check(self, request: Request, view: ClusterView) -> None:
        joining.refuse(view, Wanted.of(request))

    def done(self, request: Request, view: ClusterView) -> str:
        return joining.member_reason(view, Wanted.of(request).node)

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        site = Site(Wanted.of(request))
        return (
            Look(site),
            Register(site),
            Claim(site),
            Programs(site),
            Rights(site),
            Configuration(site),
            Consul(site),
            Nomad(site),
            Names(site),
            Agent(site),
            Farewell(site),
            Member(site),
        )


KIND = AddNode()


class HostStep(Step[OperationContext]):
    """A step over the host of the operation."""

    def __init__(self, site: Site) -> None:
        self.site = site


class Look(HostStep):
    """The operator's machine has looked, too; from here on it is the leader's connection."""

    name = "look"
    title = "Check the host: root, system, clock, ports, disks, networks"
    timeout = 60 + WIPE_SECONDS
    request_left_traces = True  # the robot's key on the host

    def probe(self, context: OperationContext) -> Probe:
        if self.site.left(context) or self.site.looked_at:
            return DONE
        return needed("it was not checked in this run")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        node, view = self.site.wanted.node, context.view()
        # What the host lacks was installed before: nobody does it from here on.
        report = replace(self.site.look(context), lacks=())
        opened = agents.listeners(view.cluster, node, server=False)
        findings = [
            *judge_host(node, report, self.site.wanted.claim, opened),
            *judge_clock(node.name, report.clock_offset),
        ]
        refuse_unfit(findings)
        for finding in findings:
            context.say(f"warning: {finding}")
        own = ports.endpoints(view.cluster, node, server=False)
        refuse_unfit(ports.try_from_here(self.site.host(context), view.cluster, own, "the leader"))
        if report.claim and node.name not in view.specs:
            # It was off when it was removed: the keys, votes and disks that it remembers are void.
            context.say("wiping the host: it was a member before")
            leave_rafts(context, node.name)
            host = self.site.host(context)
            # At once: a few seconds later it would have a vote again, and the others would miss it.
            host.run(f"systemctl stop {NOMAD_UNIT} 'consul-*'", timeout=deadline.left())
            host.run(wipe_script(report.claim), timeout=deadline.left())
            self.site.look(context)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        try:
            setup.forbid_login(self.site.host(context), context.records.cluster().name)
        except BobError as error:  # it is gone already, or the host is
            logs.get().warning("key not removed", node=self.site.name, error=str(error))


class Register(HostStep):
    """From here on the cluster knows the node: its inventory, its secrets, its desired state."""

    name = "enlist"
    title = "Record the node as joining, and generate its secrets"

    def probe(self, context: OperationContext) -> Probe:
        if self.site.left(context):
            return DONE
        records, name = context.records, self.site.name
        spec = records.nodes().get(name)
        if spec is None or spec.state != JOINING:
            return needed(f"{name} is not recorded as joining")
        cluster = records.cluster()
        if with_node(cluster, self.site.wanted.node) != cluster:
            return needed(f"{name} is not in the inventory")
        if secrets.complete(known := records.secrets(), cluster) != known:
            return needed(f"{name} has no secrets")
        if context.consul.kv.get(FACTS + name) is None:
            return needed(f"the DNS resolver of {name} is unknown")
        return DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        records, node = context.records, self.site.wanted.node

        def with_it(cluster: Cluster) -> Cluster:
            joining.refuse_invalid(cluster, node)  # another one may have joined meanwhile
            return with_node(cluster, node)

        report = self.site.report(context)
        with _writing:
            cluster = records.change_cluster(with_it)
            records.change_secrets(lambda known: secrets.complete(known, cluster))
        remember_host(records, report)
        records.set_node(node.name, NodeSpec(role=CLIENT, zone=node.zone, state=JOINING))

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        name = self.site.name
        if self.site.wanted.again:  # what it was before: a member that is down
            context.records.change_node(name, state=MEMBER)
            return
        wait_for(
            lambda: _forgotten(context, name),
            what=f"{name} forgotten by all members",
            deadline=Deadline(min(deadline.left(), GOSSIP_SECONDS), context.clock),
            cure=f"Is its host still running? Power it off, then: bob remove-node {name}",
        )


class Claim(HostStep):
    """Whatever happens from here on, no other cluster takes the host."""

    name = "claim"
    title = "Mark the host as a member of this cluster"

    def probe(self, context: OperationContext) -> Probe:
        if self.site.left(context):
            return DONE
        held = setup.claimed_by(self.site.host(context)) == self.site.wanted.claim
        return DONE if held else needed("it is not marked")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        setup.take_claim(self.site.host(context), self.site.wanted.claim, deadline.left())

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        """Everything that the later steps put on the host, and what runs there."""
        script = wipe_script(self.site.wanted.claim, leave=True)
        said = self.site.try_to(context, script, WIPE_SECONDS)
        logs.get().info("wiped", node=self.site.name, said=said)


def _forgotten(context: OperationContext, name: str) -> bool:
    forget(context, name)
    return not any(
        member.name == name
        for consul in context.networks.values()
        for member in consul.agent.members()
    )


class Programs(HostStep):
    """What the leader runs itself, each program only if the host does not have it."""

    name = "programs"
    title = "Copy consul, nomad, consul-template and Bob to the host"
    timeout = 900

    def probe(self, context: OperationContext) -> Probe:
        if self.site.left(context):
            return DONE
        lacking = install.missing_programs(self.site.host(context), self._wanted(context))
        missing = ", ".join(program.name for program in lacking)
        return needed(f"it lacks {missing}") if missing else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        setup.send(self.site.host(context), self._wanted(context), deadline)

    def _wanted(self, context: OperationContext) -> tuple[install.Program, ...]:
        units = self.site.own_units(context)
        return setup.programs(self.site.binaries(context), self.site.report(context), units)


class Rights(HostStep):
    """Policies and tokens are there before the agents start: they try only once a minute."""

    name = "rights"
    title = "Create the node's policies and tokens on every network"

    def probe(self, context: OperationContext) -> Probe:
        for network, wanted in self._wanted(context).items():
            if access.missing(context.networks[network].acl, wanted):
                return needed(f"{self.site.name} lacks tokens on {network}")
        return DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        for network, wanted in self._wanted(context).items():
            access.grant(context.networks[network].acl, wanted)

    def _wanted(self, context: OperationContext) -> dict[NetworkName, Access]:
        records = context.records
        cluster, secrets, servers = records.cluster(), records.secrets(), _servers(context)
        return {
            network: access.rights_of(cluster, network, self.site.name, servers, secrets)
            for network in cluster.network_names()
        }


class Configuration(HostStep):
    """Agents that run already, since this was tried before, take it up."""

    name = "configuration"
    title = "Write configuration, certificates and units to the host"

    def probe(self, context: OperationContext) -> Probe:
        if self.site.left(context):
            return DONE
        differs = setup.unconfigured(self.site.host(context), self._files(context))
        return needed("it is not configured") if differs else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        host = self.site.host(context)
        if stale := setup.configure(host, self._files(context), deadline):
            host.run(install.restart_script(stale), timeout=deadline.left())

    def _files(self, context: OperationContext) -> tuple[NodeFile, ...]:
        return wanted_files(context.consul, context.records, self.site.name, _servers(context))


class Names(HostStep):
    """What counts is libc's answer, as every program on the host gets it."""

    name = "names"
    title = "Set up DNS for *.consul on the host"

    def probe(self, context: OperationContext) -> Probe:
        if self.site.left(context):
            return DONE
        resolver = resolver_of(context.consul, self.site.name)
        if setup.resolves(self.site.host(context), resolver):
            return DONE
        return needed(f"it cannot resolve {setup.KNOWN_NAME}")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        resolver = resolver_of(context.consul, self.site.name)
        setup.ask_consul(self.site.host(context), resolver, deadline)


def _servers(context: OperationContext) -> tuple[str, ...]:
    """Names of the servers, in the order of the inventory: the files depend on it."""
    specs = context.records.nodes()
    return tuple(
        node.name
        for node in context.records.cluster().nodes
        if node.name in specs and specs[node.name].role == SERVER
    )


class Consul(HostStep):
    """Alive on every network."""

    name = "consul"
    title = "Start the node's Consul agents"

    def probe(self, context: OperationContext) -> Probe:
        dead = [n.value for n, consul in context.networks.items() if not self._alive(consul)]
        return needed(f"{self.site.name} is not alive on {', '.join(dead)}") if dead else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        for consul in context.networks.values():
            # Services that ran before the host was installed anew would come back to life with it.
            if not self._alive(consul):
                consul.catalog.deregister(self.site.name)
        units = [agents.consul_agent(network).unit for network in context.networks]
        publish(context)  # the firewalls of the others let it in
        if not self.site.left(context):
            self.site.host(context).run(install.start_script(units))
        cure = f"See journalctl -u 'consul-*' on {self.site.name}."
        self.wait_until_done(context, deadline, cure=cure, interval=LOOK_SECONDS)

    def _alive(self, consul: api.Consul) -> bool:
        return any(
            member.name == self.site.name and member.status is api.MemberStatus.ALIVE
            for member in consul.agent.members()
        )


class Nomad(HostStep):
    """Ready to run jobs, and the only node of its name."""

    name = "nomad"
    title = "Start Nomad on the node"

    def probe(self, context: OperationContext) -> Probe:
        known = self._known(context)
        if not any(node.ready for node in known):
            return needed(f"{self.site.name} is not ready")
        if len(known) > 1:
            return needed(f"Nomad has a stale registration of {self.site.name}")
        return DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        script = install.start_script([agents.NOMAD_UNIT])
        if not self.site.left(context):
            self.site.host(context).run(script)
        for node in self._known(context):
            if not node.ready:  # of the installation before, or about to register once more
                context.nomad.nodes.purge(node.id)
        cure = f"See journalctl -u nomad on {self.site.name}."
        self.wait_until_done(context, deadline, cure=cure, interval=LOOK_SECONDS)

    def _known(self, context: OperationContext) -> list[Node]:
        return [node for node in context.nomad.state.nodes() if node.name == self.site.name]


class Agent(HostStep):
    """From here on the node does what the robot wants of it by itself."""

    name = "agent"
    title = "Start bob-agent and healthcheck on the node"

    def probe(self, context: OperationContext) -> Probe:
        checks = context.consul.catalog.node_checks(self.site.name)
        own = [check for check in checks if check.service_name == BOB_SERVICE]
        if own and all(check.passing for check in own):
            return DONE
        return needed(own[0].output if own else f"bob-agent on {self.site.name} sends no heartbeat")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        units = self.site.own_units(context)
        script = install.restart_script(units) + install.start_script(units)
        if not self.site.left(context):
            self.site.host(context).run(script, timeout=deadline.left())
        cure = f"See journalctl -u {agents.BOB_UNIT} on {self.site.name}."
        self.wait_until_done(context, deadline, cure=cure, interval=LOOK_SECONDS)


class Farewell(HostStep):
    """The robot has no standing login anywhere. Done means: the host refuses our key."""

    name = FAREWELL
    title = "Remove the cluster's SSH key from the host"
    timeout = 60

    def probe(self, context: OperationContext) -> Probe:
        self.site.close()
        try:
            self.site.host(context).run(":")
        except KeyRefused:
            return DONE
        return needed("the host still accepts it")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        setup.forbid_login(self.site.host(context), context.records.cluster().name)


class Member(HostStep):
    """The node counts from now on."""

    name = "member"
    title = "Record the node as a member"
    final = True

    def probe(self, context: OperationContext) -> Probe:
        spec = context.records.nodes().get(self.site.name)
        joining = spec is None or spec.state == JOINING
        return needed(f"{self.site.name} is joining") if joining else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        context.records.change_node(self.site.name, state=MEMBER)
