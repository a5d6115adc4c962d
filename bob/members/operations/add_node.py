"""`add-node`: turn a bare host into a ready member, or bring back a reinstalled one.

The steps appear in order: register the node, install its software, start its agents.

The operation can be rolled back until the node is a member; Nomad reschedules anything that it has
placed there. `Member` is the point of no return. That step does not touch the host, so a dead host
never leaves the operation stuck halfway. After it, use `remove-node`.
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

_writing = threading.Lock()  # concurrent joins update the same two records
WIPE_SECONDS = 120.0
GOSSIP_SECONDS = 30.0  # time for all members to drop an agent that left
BOB_SERVICE = "bob"  # the service that every bob-agent registers for its node
LOOK_SECONDS = 0.2


class AddNode(Kind):
    """Add the node named by the target. See `Wanted` for the parameters."""

    name = "add-node"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        """Lock only this node, so that several nodes can join concurrently."""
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
    """Base class of the steps, with access to the host being added."""

    def __init__(self, site: Site) -> None:
        self.site = site


class Look(HostStep):
    """Repeat the workstation's preflight checks, this time over the leader's connection."""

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
        # The workstation has installed the missing packages; no later step installs any.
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
            # The host was off when it was removed, so its keys, votes and disks are stale.
            context.say("wiping the host: it was a member before")
            leave_rafts(context, node.name)
            host = self.site.host(context)
            # Stop it now: within seconds it would be a voter again and count toward the quorum.
            host.run(f"systemctl stop {NOMAD_UNIT} 'consul-*'", timeout=deadline.left())
            host.run(wipe_script(report.claim), timeout=deadline.left())
            self.site.look(context)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        try:
            setup.forbid_login(self.site.host(context), context.records.cluster().name)
        except BobError as error:  # the key is already gone, or the host is unreachable
            logs.get().warning("key not removed", node=self.site.name, error=str(error))


class Register(HostStep):
    """Add the node to the inventory, generate its secrets and record its desired state."""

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
            joining.refuse_invalid(cluster, node)  # another node may have joined meanwhile
            return with_node(cluster, node)

        report = self.site.report(context)
        with _writing:
            cluster = records.change_cluster(with_it)
            records.change_secrets(lambda known: secrets.complete(known, cluster))
        remember_host(records, report)
        records.set_node(node.name, NodeSpec(role=CLIENT, zone=node.zone, state=JOINING))

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        name = self.site.name
        if self.site.wanted.again:  # restore its previous state: a member that is down
            context.records.change_node(name, state=MEMBER)
            return
        wait_for(
            lambda: _forgotten(context, name),
            what=f"{name} forgotten by all members",
            deadline=Deadline(min(deadline.left(), GOSSIP_SECONDS), context.clock),
            cure=f"Is its host still running? Power it off, then: bob remove-node {name}",
        )


class Claim(HostStep):
    """Claim the host, so that no other cluster can take it."""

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
        """Wipe the host: stop and remove everything that the later steps installed."""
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
    """Copy the leader's own programs to the host, skipping those it already has."""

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
    """Create policies and tokens before the agents start, as they retry only once a minute."""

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
    """Write the node's files, and restart affected agents left running by an earlier attempt."""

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
    """Set up DNS for `*.consul`, and verify it through libc, as the host's programs resolve it."""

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
    """Return the server names in inventory order, on which the generated files depend."""
    specs = context.records.nodes()
    return tuple(
        node.name
        for node in context.records.cluster().nodes
        if node.name in specs and specs[node.name].role == SERVER
    )


class Consul(HostStep):
    """Start the node's Consul agents and wait until it is alive on every network."""

    name = "consul"
    title = "Start the node's Consul agents"

    def probe(self, context: OperationContext) -> Probe:
        dead = [n.value for n, consul in context.networks.items() if not self._alive(consul)]
        return needed(f"{self.site.name} is not alive on {', '.join(dead)}") if dead else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        for consul in context.networks.values():
            # Deregister the node, or services from before a reinstall would reappear with it.
            if not self._alive(consul):
                consul.catalog.deregister(self.site.name)
        units = [agents.consul_agent(network).unit for network in context.networks]
        publish(context)  # open the other nodes' firewalls to it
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
    """Start Nomad, and wait until the node is ready and has no stale registration."""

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
            if not node.ready:  # from the previous installation, or about to re-register
                context.nomad.nodes.purge(node.id)
        cure = f"See journalctl -u nomad on {self.site.name}."
        self.wait_until_done(context, deadline, cure=cure, interval=LOOK_SECONDS)

    def _known(self, context: OperationContext) -> list[Node]:
        return [node for node in context.nomad.state.nodes() if node.name == self.site.name]


class Agent(HostStep):
    """Start Bob's daemons, after which the node runs the robot's tasks by itself."""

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
    """Remove the robot's SSH key and verify that the host rejects it.

    The robot keeps no permanent login on any host.
    """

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
    """Change the node's state from joining to member."""

    name = "member"
    title = "Record the node as a member"
    final = True

    def probe(self, context: OperationContext) -> Probe:
        spec = context.records.nodes().get(self.site.name)
        joining = spec is None or spec.state == JOINING
        return needed(f"{self.site.name} is joining") if joining else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        context.records.change_node(self.site.name, state=MEMBER)
