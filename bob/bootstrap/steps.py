"""The steps of `bob init`. `STEPS`, at the end, lists them in order; their titles describe them.

The operator's secrets are generated before any host is changed, and a host is claimed before
anything is installed on it. The last step writes the desired state and the operation record to
Consul KV, after which the cluster manages itself.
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
    """Claim the hosts for this cluster. The file system settles a race between two clusters."""

    name = "claim"
    title = "Mark the hosts as members of this cluster"

    def probe(self, context: InitContext) -> Probe:
        holders = context.fleet.each(setup.claimed_by)
        free = [name for name, holder in holders.items() if holder != context.claim]
        return needed(f"{', '.join(free)} not marked") if free else DONE

    def apply(self, context: InitContext, deadline: Deadline) -> None:
        context.fleet.each(lambda host: setup.take_claim(host, context.claim, deadline.left()))


class Keys(Step[InitContext]):
    """Generate the CAs, gossip keys and tokens. Existing ones are never regenerated."""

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
    """Set up DNS for `*.consul`, and verify it through libc, as the host's programs resolve it."""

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
    """Wait until all nodes are alive on every network and ready in Nomad, and all servers vote."""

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
    """Start Bob's daemons on every node.

    A daemon counts as running once it has reached Consul and uses the installed code and
    configuration.
    """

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
    """Return a script that starts `units` and restarts those whose files have changed."""
    # An interrupted run may have replaced a unit file without reloading systemd.
    reload = "".join(
        f"! [ -e {install.STALE}/{unit} ] || systemctl daemon-reload\n" for unit in units
    )
    return reload + install.restart_script(units) + install.start_script(units)


class ConsulAccess(Step[InitContext]):
    """Create Consul's policies and tokens. Idempotent, as the secrets are generated beforehand."""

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
        acl.ensure_token(last)  # last, so that the probe passes only after the renewals

    @staticmethod
    def _access(context: InitContext, network: NetworkName) -> access.Access:
        return access.consul_access(context.cluster, network, context.servers, context.secrets)


class ConsulClients(Step[InitContext]):
    """Start the Consul clients and wait until every node is alive on every network."""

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
    """Write the cluster's records to Consul, including this operation, already marked as done.

    This must be the last step. A run that changed nothing is not recorded, to avoid cluttering the
    history.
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
        # Saves the robot from parsing the certificates, which would cost it 15 MB permanently.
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
        """Return the operation with this step and the operation itself marked as done."""
        own = operation.step(self.name).model_copy(
            update={"state": StepState.DONE, "finished": datetime.datetime.now(datetime.UTC)}
        )
        return operation.with_step(own).with_state(State.DONE)


def changed_something(operation: Operation) -> bool:
    """Return whether any step other than preflight and record was applied."""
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
