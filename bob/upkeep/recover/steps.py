"""The steps of `bob recover-quorum`, in order."""

from __future__ import annotations

import datetime
import json
from collections.abc import Sequence

from bob.clients.api import RaftConfiguration, ask_early
from bob.clients.consul import Consul
from bob.clients.nomad import Nomad
from bob.clients.ssh import Host, quote
from bob.errors import Permanent
from bob.keys import HISTORY
from bob.operations.record import State, StepState
from bob.operations.step import DONE, Probe, Step, impossible, needed
from bob.provision import consul_config, install
from bob.provision.agents import (
    CONSUL_RPC_PORT,
    CONSUL_USER,
    NOMAD_DATA_DIR,
    NOMAD_RPC_PORT,
    NOMAD_UNIT,
    consul_agent,
)
from bob.provision.rendering import NodeFile
from bob.state.view import CLIENT, SERVER
from bob.storage import record as storage
from bob.upkeep.recover.context import RecoverContext
from bob.upkeep.recover.survey import MARK, leader_of, raft_folder, voters_of
from bob.waiting import Deadline
from inventory import NetworkName

# A leaderless agent may hang during shutdown, up to systemd's 90 s timeout. Raft is crash-safe, so
# the agent is killed after this long.
STOP_SECONDS = 10
PEERS = "peers.json"  # in the Raft directory; read and deleted at startup


class Survivors(Step[RecoverContext]):
    """Restart the survivors with a new peer list. The one with the longest log becomes leader.

    All of them stop before any starts, because one with the old list could rejoin the lost servers.
    """

    name = "survivors"
    title = "Form a new quorum from the surviving servers"
    timeout = 240.0

    def probe(self, context: RecoverContext) -> Probe:
        rafts = {unit: raft_of(context.client(unit)) for unit in context.units}
        for unit, raft in rafts.items():
            voters = voters_of(raft, context.cluster) if raft else frozenset()
            if others := voters - set(context.survivors):
                return impossible(
                    f"{unit} has recovered on its own, with {', '.join(sorted(others))}"
                )
        leaderless = [unit for unit, raft in rafts.items() if raft is None]
        return needed(f"{leaderless[0]} has no leader") if leaderless else DONE

    def apply(self, context: RecoverContext, deadline: Deadline) -> None:
        units = context.units
        context.fleet.each(lambda h: h.run(stop_script(units)), context.survivors)
        ids = context.fleet.each(lambda h: identities(context, h), context.survivors)
        files = [peers_file(context, unit, ids) for unit in units]
        context.fleet.each(lambda h: install.send_files(h, files), context.survivors)
        start = install.start_script(units)
        context.fleet.each(lambda h: h.run(start), context.survivors)
        cure = f"See journalctl -u {' -u '.join(units)} on {', '.join(context.survivors)}."
        self.wait_until_done(context, deadline, cure=cure, interval=0.5)

    def undo(self, context: RecoverContext, deadline: Deadline) -> None:
        """Start the stopped survivors with their old peer list, skipping unreachable ones."""
        files = " ".join(quote(f"{raft_folder(unit)}/{PEERS}") for unit in context.units)
        script = f"rm -f {files}\n{install.start_script(context.units)}"
        context.fleet.attempt(lambda h: h.run(script), context.survivors)


class Roles(Step[RecoverContext]):
    """Record the lost servers as clients, so that the recovered robot promotes other nodes."""

    name = "roles"
    title = "Record the lost servers as clients"

    def probe(self, context: RecoverContext) -> Probe:
        specs = ask_early(context.records.nodes)
        if specs is None:
            return needed("Consul is not responding yet")
        count = len(context.survivors)
        for name in context.lost:
            if name in specs and specs[name].role != CLIENT:
                return needed(f"{name} is recorded as a server")
        lack = [unit for unit in context.units if _kept(context.client(unit)) != count]
        return needed(f"autopilot of {lack[0]} expects other servers") if lack else DONE

    def apply(self, context: RecoverContext, deadline: Deadline) -> None:
        specs = ask_early(context.records.nodes) or {}
        for name in context.lost:
            if name in specs:
                context.records.change_node(name, role=CLIENT)
        for name in context.survivors:
            context.records.change_node(name, role=SERVER)
        for unit in context.units:
            context.client(unit).operator.set_min_quorum(len(context.survivors))
        self.wait_until_done(context, deadline)


class Monitors(Step[RecoverContext]):
    """Restore the Ceph monitor quorum by removing the lost monitors from the survivors' maps.

    Needed only if the survivors' monitors are not a majority. The robot adds new monitors later.
    OSDs and their clients keep running.
    """

    name = "monitors"
    title = "Restore the quorum of the Ceph monitors, if it is lost"
    timeout = 240.0

    def probe(self, context: RecoverContext) -> Probe:
        known = storage.find(context)
        if known is None or not known.founded:
            return DONE
        left = len([name for name in known.mons if name in context.survivors])
        if not left or left > len(known.mons) // 2:
            return DONE
        return needed(f"{left} of {len(known.mons)} monitors are left")

    def apply(self, context: RecoverContext, deadline: Deadline) -> None:
        mons = storage.read(context).mons
        left = {name: address for name, address in mons.items() if name in context.survivors}
        lost = [name for name in mons if name not in left]
        context.fleet.each(lambda h: h.run(monitor_script(h.name, lost)), left)
        storage.change(context, lambda now: now.model_copy(update={"mons": left}))


def monitor_script(name: str, lost: Sequence[str]) -> str:
    """Return a script that stops a monitor, removes `lost` from its map, and starts it again."""
    return (
        "set -e\n"
        f"unit=ceph-mon@{quote(name)} lost={quote(' '.join(lost))}\n"
        "maps=$(mktemp -d /run/bob-monmap.XXXXXX); chown ceph:ceph $maps\n"
        "trap 'systemctl start $unit; rm -rf $maps' EXIT\n"
        f"mon() {{ setpriv --reuid=ceph --regid=ceph --init-groups ceph-mon -i {quote(name)}"
        ' "$@"; }\n'
        f"timeout {STOP_SECONDS} systemctl stop $unit || systemctl kill -s KILL $unit\n"
        "mon --extract-monmap $maps/map\n"
        "for other in $lost; do\n"
        '  ! monmaptool --print $maps/map | grep -q " mon\\.$other$" ||'
        " monmaptool --rm $other $maps/map\n"
        "done\n"
        "mon --inject-monmap $maps/map\n"
    )


class Record(Step[RecoverContext]):
    """Copy the operation, with its requester and accepted risks, to the history in Consul."""

    name = "record"
    title = "Record this operation in Consul"

    def probe(self, context: RecoverContext) -> Probe:
        consul = context.consul
        entry = consul.kv.get(HISTORY + _id(context))
        return DONE if entry else needed("Consul does not have it")

    def apply(self, context: RecoverContext, deadline: Deadline) -> None:
        operation, _ = context.store.read(_id(context))
        own = operation.step(self.name).model_copy(
            update={"state": StepState.DONE, "finished": datetime.datetime.now(datetime.UTC)}
        )
        document = operation.with_step(own).with_state(State.DONE).model_dump_json(indent=2)
        context.consul.kv.put(HISTORY + _id(context), document)


STEPS: tuple[Step[RecoverContext], ...] = (Survivors(), Roles(), Monitors(), Record())


def raft_of(client: Consul | Nomad) -> RaftConfiguration | None:
    """Return the leader's Raft configuration, or None until a leader accepts our token."""
    return ask_early(client.operator.raft) if leader_of(client) else None


def stop_script(units: Sequence[str]) -> str:
    """Return a script that stops `units`, killing any that hang. Their tasks keep running."""
    names = " ".join(units)
    return (
        f"timeout {STOP_SECONDS} systemctl stop {names} && exit 0\n"
        f"for u in {names}; do systemctl kill --kill-who=main -s KILL $u; done\n"
        f"systemctl stop {names}\n"
    )


def identities(context: RecoverContext, host: Host) -> dict[str, str]:
    """Return the host's Raft id for each unit. Raises `Permanent` if its Raft data is missing."""
    found = {}
    for unit in context.units:
        place = quote(f"{raft_folder(unit)}/{MARK.rpartition('/')[2]}")
        if host.run(f"[ -e {place} ]", check=False).code:
            raise Permanent(f"{host.name}: {place} is missing: its Raft would start empty")
        if unit == NOMAD_UNIT:
            found[unit] = host.run(f"cat {NOMAD_DATA_DIR}/server/node-id").stdout.strip()
        else:
            found[unit] = consul_config.node_id(context.cluster.name, _network(unit), host.name)
    return found


def peers_file(context: RecoverContext, unit: str, ids: dict[str, dict[str, str]]) -> NodeFile:
    """Build the `peers.json` (Raft protocol 3) that lists the survivors; the same for all."""
    nomad = unit == NOMAD_UNIT
    port = NOMAD_RPC_PORT if nomad else CONSUL_RPC_PORT
    network = NetworkName.MGMT if nomad else _network(unit)
    peers = [
        {
            "id": ids[name][unit],
            "address": f"{context.cluster.node(name).addresses[network]}:{port}",
            "non_voter": False,
        }
        for name in context.survivors
    ]
    user = "root" if nomad else CONSUL_USER
    content = json.dumps(peers, indent=2).encode() + b"\n"
    return NodeFile(f"{raft_folder(unit)}/{PEERS}", content, 0o600, user, user)


def _network(unit: str) -> NetworkName:
    return next(network for network in NetworkName if consul_agent(network).unit == unit)


def _kept(client: Consul | Nomad) -> int | None:
    return ask_early(client.operator.min_quorum)


def _id(context: RecoverContext) -> str:
    if context.operation is None:
        raise ValueError("no operation")
    return context.operation.id
