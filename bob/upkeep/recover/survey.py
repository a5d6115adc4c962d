"""Survey a cluster that has lost its quorum: which hosts respond, and what Raft data they hold."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial

from bob.clients.api import RaftConfiguration, majority
from bob.clients.consul import Consul
from bob.clients.http import Refused
from bob.clients.nomad import Nomad
from bob.clients.ssh import Fleet, Host, quote
from bob.errors import GuardRefused, Permanent, PreflightRefused, Temporary
from bob.provision.agents import DATA_ROOT, NOMAD_UNIT, consul_agent, consul_agents
from bob.waiting import Deadline, sleep
from inventory import Cluster, NetworkName

QUORUM_LOSS = "quorum-loss"
# Without `peers.info`, a server considers itself new and deletes `peers.json` unread.
MARK = "raft/peers.info"
LOOK_SECONDS = 20.0
ELECTION_SECONDS = 10.0  # time allowed for an election before recovering; 4 s is typical


@dataclass(frozen=True)
class Raft:
    """The state of one Raft cluster, identified by its servers' systemd unit.

    `voters` are node names, as a survivor reports them. `led` means that it has a leader and needs
    no recovery.
    """

    unit: str
    voters: tuple[str, ...]
    led: bool


@dataclass(frozen=True)
class Survey:
    """The survey result. `holders` maps reachable hosts to the units with Raft data there."""

    rafts: tuple[Raft, ...]
    holders: Mapping[str, frozenset[str]]

    @property
    def broken(self) -> tuple[Raft, ...]:
        """The Raft clusters without a leader."""
        return tuple(raft for raft in self.rafts if not raft.led)

    @property
    def survivors(self) -> tuple[str, ...]:
        """The hosts that were voters in every broken Raft cluster and still have its data."""
        return tuple(
            host
            for host, units in self.holders.items()
            if all(raft.unit in units and host in raft.voters for raft in self.broken)
        )

    @property
    def lost(self) -> tuple[str, ...]:
        """The voters that have lost their data or do not respond."""
        voters = dict.fromkeys(name for raft in self.broken for name in raft.voters)
        return tuple(name for name in voters if name not in self.survivors)


def judge(survey: Survey, accepted: Iterable[str]) -> None:
    """Raise if no server survives, the quorum can heal by itself, or the risk is not accepted."""
    if not survey.survivors:
        raise PreflightRefused(
            f"none of the servers ({', '.join(survey.lost)}) is reachable with its data",
            cure="Bring one of them up. If all are lost: bob init, then bob restore.",
        )
    for raft in survey.broken:
        there = [name for name in raft.voters if name in survey.survivors]
        if len(there) >= majority(len(raft.voters)):
            raise PreflightRefused(
                f"{', '.join(there)} of {', '.join(raft.voters)} are up: this majority elects a "
                f"leader of {raft.unit} automatically",
                cure=f"Wait a minute. If nothing happens: journalctl -u {raft.unit} on them.",
            )
    if QUORUM_LOSS not in accepted:
        raise GuardRefused(
            f"only {', '.join(survey.survivors)} would remain as servers. Writes that only "
            f"{', '.join(survey.lost)} had are lost, and these must never come back as a second "
            "cluster",
            cure=f"If any of them can be brought back, do that instead. Otherwise keep them off, "
            f"or wipe them before powering them on. Then add: --accept {QUORUM_LOSS}",
        )


def look(
    cluster: Cluster, fleet: Fleet, consul: Mapping[NetworkName, Consul], nomad: Nomad
) -> Survey:
    """Check every host for Raft data over SSH, and query the servers for voters and leaders."""
    script = "".join(
        f"[ -e {quote(f'{place}/{MARK}')} ] && echo {unit}\n" for unit, place in _places(cluster)
    )

    def held(host: Host) -> frozenset[str]:
        return frozenset(host.run(f"{script}:\n", timeout=LOOK_SECONDS).stdout.split())

    holders, _ = fleet.attempt(held)
    clients: dict[str, Consul | Nomad] = {consul_agent(n).unit: c for n, c in consul.items()}
    units: dict[str, Consul | Nomad] = {**clients, NOMAD_UNIT: nomad}
    with ThreadPoolExecutor(len(units)) as pool:
        rafts = tuple(pool.map(partial(_raft, cluster), units, units.values()))
    return Survey(rafts, {host: units for host, units in holders.items() if units})


def raft_folder(unit: str) -> str:
    """Return a unit's Raft directory."""
    inner = "server/raft" if unit == NOMAD_UNIT else "raft"
    return f"{DATA_ROOT}/{unit}/{inner}"


def voters_of(raft: RaftConfiguration, cluster: Cluster) -> frozenset[str]:
    """Return the voters' node names, resolving those that Raft reports only by address."""
    names = {str(address): n.name for n in cluster.nodes for address in n.addresses.values()}
    return frozenset(names.get(voter, voter) for voter in raft.voters)


def leader_of(client: Consul | Nomad) -> str:
    """Return the leader's address, or "" if there is no leader or no response."""
    try:
        return client.leader()
    except Temporary:
        return ""


def _places(cluster: Cluster) -> list[tuple[str, str]]:
    units = [*(agent.unit for agent in consul_agents(cluster)), NOMAD_UNIT]
    return [(unit, raft_folder(unit).removesuffix("/raft")) for unit in units]


def _raft(cluster: Cluster, unit: str, client: Consul | Nomad) -> Raft:
    try:
        voters = voters_of(client.operator.raft(stale=True), cluster)
    except (Temporary, Refused) as error:
        raise Permanent(
            f"no server reports the peers of {unit}: {error}",
            cure="Start its unit on the surviving hosts: it responds even without a leader.",
        ) from error
    patience = Deadline(ELECTION_SECONDS)
    while not (led := bool(leader_of(client))) and not patience.passed():
        sleep(ELECTION_SECONDS / 20, patience.clock)
    return Raft(unit, tuple(sorted(voters)), led)
