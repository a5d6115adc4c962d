"""Set up Nomad's ACLs and workload identity, then start the Nomad client on every node.

The `servers` module starts the servers with their client disabled; it is enabled here. A server's
client becomes ready only with its first heartbeat, up to 10 seconds after it registers
(`initialHeartbeatStagger` in client/client.go). Bob's daemons start during that wait.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from bob.bootstrap.context import InitContext
from bob.bootstrap.servers import nomad_config_file
from bob.clients.api import ask_early
from bob.clients.nomad import Node
from bob.clients.ssh import Host
from bob.errors import BobError
from bob.keys import HEALTH_NOMAD_TOKEN_KEY
from bob.operations.step import DONE, Probe, Step, needed
from bob.provision import access, agents, install, policies
from bob.waiting import Deadline, wait_for
from inventory import NetworkName

READY = "ready"
CALM_SECONDS = 10


class NomadAccess(Step[InitContext]):
    """Bootstrap Nomad's ACLs with our token, and give jobs Consul tokens by workload identity."""

    name = "nomad-access"
    title = "Set up Nomad's ACLs and workload identity"

    def probe(self, context: InitContext) -> Probe:
        if context.nomad().acl.self() is None:
            return needed("Nomad does not know the management token")
        if not context.consul(NetworkName.MGMT).acl.has_auth_method(access.AUTH_METHOD):
            return needed("Consul has no auth method for workload identities")
        if context.consul(NetworkName.MGMT).kv.get(HEALTH_NOMAD_TOKEN_KEY) is None:
            return needed("healthcheck has no access to Nomad")
        return DONE

    def apply(self, context: InitContext, deadline: Deadline) -> None:
        context.nomad().acl.bootstrap(context.secrets.nomad_management.get_secret_value())
        wanted = access.workload_access(context.authorities.nomad)
        acl = context.consul(NetworkName.MGMT).acl
        acl.ensure_policy(wanted.policy)
        acl.ensure_role(wanted.role)
        acl.ensure_auth_method(wanted.auth_method)
        for rule in wanted.binding_rules:
            acl.ensure_binding_rule(rule)
        _let_healthcheck_look(context)


def _let_healthcheck_look(context: InitContext) -> None:
    """Create a Nomad token for the servers' healthcheck daemons and store it in Consul KV."""
    acl, name = context.nomad().acl, policies.HEALTH_NOMAD_POLICY
    acl.ensure_policy(name, policies.HEALTH_NOMAD_RULES, "The healthcheck looks at nodes and jobs")
    secret = acl.ensure_token(name, [name])
    context.consul(NetworkName.MGMT).kv.put(HEALTH_NOMAD_TOKEN_KEY, secret)


class NomadClients(Step[InitContext]):
    """Start the Nomad clients and wait until every node is ready to run jobs."""

    name = "nomad-clients"
    title = "Start the Nomad clients on every node"

    def probe(self, context: InitContext) -> Probe:
        staged = context.fleet.each(
            lambda h: install.differing(h, [nomad_config_file(context, h.name)]), context.servers
        )
        if half := [name for name, paths in staged.items() if paths]:
            return needed(f"no Nomad client on {', '.join(half)}")
        missing = {node.name for node in context.cluster.nodes} - _ready(_nodes(context))
        return needed(f"{', '.join(sorted(missing))} not ready") if missing else DONE

    def apply(self, context: InitContext, deadline: Deadline) -> None:
        outdated = context.fleet.each(lambda h: _outdated(context, h), context.servers)
        # Restart one at a time, the leader last: a client that starts while there is no leader is
        # rejected and retries only after 15 to 30 seconds (measured).
        leader = _leader(context)
        for name in sorted(context.servers, key=lambda each: each == leader):
            if outdated[name]:
                _restart_server(context, name, deadline)
        context.fleet.each(lambda host: host.run(_start(agents.NOMAD_UNIT)))
        everybody = {node.name for node in context.cluster.nodes}
        cure = "See journalctl -u nomad on the missing nodes."

        def known() -> bool:
            return everybody <= {node.name for node in _nodes(context) or ()}

        def ready() -> bool:
            return everybody <= _ready(_nodes(context))

        wait_for(known, what="every node registered in Nomad", deadline=deadline, cure=cure)
        # Start Bob's daemons only now, one server at a time: they occupy a CPU for a few seconds,
        # and a quorum that misses heartbeats loses its leader. The `agents` step finds them ready.
        for name in context.servers:
            context.fleet[name].run(_started(context.own_units(name)))
        context.fleet.each(
            lambda h: h.run(install.start_script(context.own_units(h.name))), context.clients
        )
        wait_for(ready, what="every Nomad node ready", deadline=deadline, cure=cure)


def _outdated(context: InitContext, host: Host) -> bool:
    """Return whether Nomad on the host has yet to load its final configuration."""
    differs = install.differing(host, [nomad_config_file(context, host.name)])
    return bool(differs) or agents.NOMAD_UNIT in install.stale_units(host)


def _leader(context: InitContext) -> str:
    """Return the name of the Nomad leader, or "" if there is none."""
    raft = ask_early(context.nomad().operator.raft)
    return raft.leader.name if raft and raft.leader else ""


def _restart_server(context: InitContext, name: str, deadline: Deadline) -> None:
    """Restart a Nomad server with its final configuration and wait until it sees a leader."""
    operator, host = context.nomad().operator, context.fleet[name]
    with suppress(BobError):  # best effort: transferring leadership saves an election
        raft = operator.raft()
        heirs = [peer.id for peer in raft.peers if peer.voter and not peer.leader]
        if heirs and raft.leader and raft.leader.name == name:
            operator.transfer_leadership(heirs[0])
    install.send_files(host, [nomad_config_file(context, name)], [agents.NOMAD_UNIT])
    # A former leader takes two seconds to shut down gracefully. That only matters to jobs, and a
    # server without a client runs none.
    kill = f"systemctl kill --kill-who=main -s KILL {agents.NOMAD_UNIT}"
    host.run(f"[ -e {agents.NOMAD_DATA_DIR}/client ] || {kill} || :\n" + _start(agents.NOMAD_UNIT))
    wait_for(
        lambda: ask_early(context.nomad_of(name).leader),
        what=f"Nomad on {name} in the quorum",
        deadline=deadline,
        cure=f"See journalctl -u nomad on {name}.",
    )


def _start(*units: str) -> str:
    """Return a script that starts `units`, and restarts Nomad if its configuration changed."""
    return install.restart_script([agents.NOMAD_UNIT]) + install.start_script(units)


def _started(units: Sequence[str]) -> str:
    """Return a script that starts `units` and waits up to `CALM_SECONDS` for them to be ready."""
    wait = f"timeout {CALM_SECONDS} systemctl start {' '.join(units)} || :\n"
    return install.start_script(units) + wait


def _nodes(context: InitContext) -> tuple[Node, ...] | None:
    """Return the nodes registered in Nomad, or None while it gives no usable response."""
    return ask_early(context.nomad().state.nodes)


def _ready(nodes: tuple[Node, ...] | None) -> set[str]:
    return {node.name for node in nodes or () if node.status == READY}
