"""What `bob init` does: `STEPS` at the end has it in order, and the titles are the documentation.

What is made once and kept by the operator comes before any host is touched, and the mark of the
cluster before anything else is put on a host. The last step hands the cluster over to itself: what
was asked for and done is written to its own KV.
"""

from __future__ import annotations

import datetime
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from bob.bootstrap.context import InitContext
from bob.bootstrap.nomad import NomadAccess, NomadClients
from bob.bootstrap.preflight import Preflight
from bob.bootstrap.servers import Servers
from bob.bootstrap.software import Binaries, Configuration, Packages
from bob.clients.consul.state import MemberStatus
from bob.clients.ssh import Host
from bob.keys import CLUSTER_KEY, HISTORY, NODES, SCHEMA_KEY, SECRETS
from bob.operations.record import Operation, State, StepState
from bob.operations.step import DONE, Probe, Step, needed
from bob.provision import access, agents, install
from bob.provision.host import setup
from bob.provision.resolver import Resolver
from bob.state import bmc_accounts as accounts
from bob.state.cluster_records import ClusterRecords, cluster_record
from bob.state.node_material import remember_certificates, remember_host
from bob.state.operator_context import CONTEXT_FILE
from bob.state.status.decide import decide
from bob.state.status.snapshot import sense
from bob.state.view import CLIENT, SERVER, NodeSpec
from bob.upkeep.rotation.certificates import remember_end
from bob.waiting import Deadline
from inventory import NetworkName

SCHEMA = "1"


class Claim(Step[InitContext]):
    """Two clusters that are made of the same host at once: the file system lets one of them win."""

    name = "claim"
    title = "Mark the hosts as members of this cluster"

    def probe(self, context: InitContext) -> Probe:
        holders = context.fleet.each(setup.claimed_by)
        free = [name for name, holder in holders.items() if holder != context.claim]
        return needed(f"{', '.join(free)} not marked") if free else DONE

    def apply(self, context: InitContext, deadline: Deadline) -> None:
        context.fleet.each(lambda host: setup.take_claim(host, context.claim, deadline.left()))


class Keys(Step[InitContext]):
    """Authorities, gossip keys and tokens. What exists is never made again."""

    name = "keys"
    title = "Generate the CAs, gossip keys and tokens"

    def probe(self, context: InitContext) -> Probe:
        missing = [path.name for path in context.secret_files() if not path.exists()]
        if missing:
            return needed(f"{', '.join(missing)} missing")
        if not _same(context.folder / CONTEXT_FILE, context.client_context.content()):
            return needed(f"{CONTEXT_FILE} does not match this inventory")
        return DONE

    def apply(self, context: InitContext, deadline: Deadline) -> None:
        _ = context.secrets, context.authorities
        context.client_context.save()


def _same(path: Path, content: bytes) -> bool:
    return path.exists() and path.read_bytes() == content


class Names(Step[InitContext]):
    """What counts is libc's answer, as every program on the host gets it."""

    name = "names"
    title = "Set up DNS for *.consul on every host"

    def probe(self, context: InitContext) -> Probe:
        answers = context.fleet.each(lambda h: setup.resolves(h, _resolver(context, h)))
        lacking = [name for name, answer in answers.items() if not answer]
        if lacking:
            return needed(f"{', '.join(lacking)} cannot resolve {setup.KNOWN_NAME}")
        return DONE

    def apply(self, context: InitContext, deadline: Deadline) -> None:
        context.fleet.each(lambda h: setup.ask_consul(h, _resolver(context, h), deadline))


def _resolver(context: InitContext, host: Host) -> Resolver:
    return context.reports[host.name].resolver


class Verify(Step[InitContext]):
    """Every node alive on every network, every server a voter, every Nomad node ready."""

    name = "verify"
    title = "Wait until the whole cluster is healthy"

    def probe(self, context: InitContext) -> Probe:
        known = context.client_context
        status = decide(known, sense(known))
        context.spare = status.spare.sentence if status.spare else ""
        return needed("; ".join(status.reasons)) if status.reasons else DONE

    def apply(self, context: InitContext, deadline: Deadline) -> None:
        cure = "bob status shows the whole cluster."
        self.wait_until_done(context, deadline, cure=cure, interval=0.5)


class Agents(Step[InitContext]):
    """Active means that it has seen Consul, and runs the code and configuration that are there."""

    name = "agents"
    title = "Start bob-agent and healthcheck on every node"

    def probe(self, context: InitContext) -> Probe:
        results = context.fleet.each(
            lambda h: h.run(install.running_script(context.own_units(h.name)), check=False)
        )
        lacking = [name for name, result in results.items() if result.code]
        return needed(f"not running on {', '.join(lacking)}") if lacking else DONE

    def apply(self, context: InitContext, deadline: Deadline) -> None:
        def start(host: Host) -> None:
            host.run(start_script(context.own_units(host.name)), timeout=deadline.left())

        context.fleet.each(start)
        units = sorted({unit for host in context.fleet for unit in context.own_units(host.name)})
        cure = f"See journalctl -u {' -u '.join(units)} on the missing nodes."
        self.wait_until_done(context, deadline, cure=cure)


def start_script(units: Sequence[str]) -> str:
    """Shell script that has units run with what is there."""
    # One may have been replaced by a run that was stopped before systemd read it.
    reload = "".join(
        f"! [ -e {install.STALE}/{unit} ] || systemctl daemon-reload\n" for unit in units
    )
    return reload + install.restart_script(units) + install.start_script(units)


class ConsulAccess(Step[InitContext]):
    """Policies and tokens; their secrets were chosen before, so a second time finds them."""

    name = "consul-access"
    title = "Create Consul policies and a token for each agent and purpose"

    def probe(self, context: InitContext) -> Probe:
        for network in context.cluster.network_names():
            wanted = {token.accessor_id for token in self._access(context, network).tokens}
            missing = wanted - context.consul(network).acl.accessors()
            if missing:
                return needed(f"{network} lacks {len(missing)} tokens")
        return DONE

    def apply(self, context: InitContext, deadline: Deadline) -> None:
        with ThreadPoolExecutor(len(NetworkName)) as pool:
            list(pool.map(lambda n: self._grant(context, n), context.cluster.network_names()))

    def _grant(self, context: InitContext, network: NetworkName) -> None:
        acl = context.consul(network).acl
        rules = self._access(context, network)
        for policy in rules.policies:
            acl.ensure_policy(policy)
        *tokens, last = rules.tokens
        for token in tokens:
            acl.ensure_token(token)
        for name in context.servers:  # they started before their tokens existed
            own = context.secrets.consul_agents[name][network].get_secret_value()
            context.consul_of(name, network).agent.renew_token("agent", own)
        acl.ensure_token(last)  # now the probe finds all of them: the agents have theirs, too

    @staticmethod
    def _access(context: InitContext, network: NetworkName) -> access.Access:
        return access.consul_access(context.cluster, network, context.servers, context.secrets)


class ConsulClients(Step[InitContext]):
    """Every node alive on every network."""

    name = "consul-clients"
    title = "Start the Consul clients"

    def probe(self, context: InitContext) -> Probe:
        everybody = {node.name for node in context.cluster.nodes}
        for network in context.cluster.network_names():
            members = context.consul(network).agent.members()
            alive = {m.name for m in members if m.status is MemberStatus.ALIVE}
            if missing := everybody - alive:
                return needed(f"{', '.join(sorted(missing))} not alive on {network}")
        return DONE

    def apply(self, context: InitContext, deadline: Deadline) -> None:
        script = install.start_script(agent.unit for agent in agents.consul_agents(context.cluster))
        context.fleet.each(lambda host: host.run(script), context.clients)
        cure = "See journalctl -u 'consul-*' on the missing nodes."
        self.wait_until_done(context, deadline, cure=cure)


class Record(Step[InitContext]):
    """Last step: the operation's own record goes along, as it will be when this step is done.

    A run that found nothing to do leaves no record, or the history would be full of them.
    """

    name = "record"
    title = "Record the cluster, its nodes, secrets and this operation in Consul"

    def probe(self, context: InitContext) -> Probe:
        kv = context.consul(NetworkName.MGMT).kv
        operation, _ = context.store.read(context.operation_id)
        if changed_something(operation) and kv.get(f"{HISTORY}{operation.id}") is None:
            return needed("Consul does not have the record of this operation")
        cluster = kv.get(CLUSTER_KEY)
        if cluster is None or cluster.json()["digest"] != context.cluster.digest():
            return needed("Consul does not have this inventory")
        if context.cluster.compute_ha:
            known = accounts.known(context.consul(NetworkName.MGMT))
            if accounts.changed(accounts.wanted(context.cluster.nodes, known), known):
                return needed("Consul does not have these BMC credentials")
        return DONE

    def apply(self, context: InitContext, deadline: Deadline) -> None:
        consul = context.consul(NetworkName.MGMT)
        kv, records = consul.kv, ClusterRecords(consul)
        for path in context.secret_files():
            kv.put(f"{SECRETS}{path.name}", path.read_bytes())
        for node in context.cluster.nodes:
            role = SERVER if node.name in context.servers else CLIENT
            spec = NodeSpec(role=role, zone=node.zone)
            kv.put(f"{NODES}{node.name}", spec.model_dump_json())
            remember_certificates(records, node.name, context.issued(node.name))
            remember_host(records, context.reports[node.name])
        # Else the robot reads the certificates: what that takes it would keep, 15 MB.
        remember_end(records, consul)
        if context.cluster.compute_ha:
            known = accounts.known(consul)
            accounts.remember(records, accounts.wanted(context.cluster.nodes, known))
        kv.put(CLUSTER_KEY, cluster_record(context.cluster))
        kv.put(SCHEMA_KEY, SCHEMA)
        operation, _ = context.store.read(context.operation_id)
        document = self._finished(operation).model_dump_json(indent=2)
        kv.put(f"{HISTORY}{operation.id}", document)

    def _finished(self, operation: Operation) -> Operation:
        """The record as it will be in a moment."""
        own = operation.step(self.name).model_copy(
            update={"state": StepState.DONE, "finished": datetime.datetime.now(datetime.UTC)}
        )
        return operation.with_step(own).with_state(State.DONE)


def changed_something(operation: Operation) -> bool:
    """Whether any step of the operation, but for looking and recording, was applied."""
    quiet = (Preflight.name, Record.name)
    return any(step.attempts for step in operation.steps if step.name not in quiet)


STEPS: tuple[Step[InitContext], ...] = (
    Preflight(),
    Keys(),
    Claim(),
    Packages(),
    Configuration(),
    Binaries(),
    Servers(),
    ConsulAccess(),
    ConsulClients(),
    NomadAccess(),
    NomadClients(),
    Names(),
    Agents(),
    Verify(),
    Record(),
)
