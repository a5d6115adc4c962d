"""Chooses the hosts of a group's replicas, and says what is wrong with a group. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass

from bob.durations import timestamp
from healthcheck.findings import Finding, Level
from sidecars.netns.records import MASTER, NFS, VOTER, Assignment, Group, Placement, State

REPLICAS = 2
PRIORITY, HIGHEST = 192, 224  # VRRP waits (256 - priority) / 256 s more for a late advertisement
EXPIRY_SECONDS = 14 * 86400


@dataclass(frozen=True)
class Host:
    """A node. It `reports` if its daemon works, and `accepts` if it can take a new replica."""

    zone: str = ""
    reports: bool = True
    accepts: bool = True
    lost: bool = False
    draining: bool = False
    leaving: bool = False


@dataclass(frozen=True)
class Plan:
    """The hosts that get a replica, that are to stop theirs, and whose port can be deleted."""

    add: tuple[str, ...] = ()
    retire: tuple[str, ...] = ()
    release: tuple[str, ...] = ()


def plan(
    placement: Placement,
    states: Mapping[str, State],
    hosts: Mapping[str, Host],
    load: Mapping[str, int],
    failing: Collection[str] = (),
) -> Plan:
    """Plan the next step. `failing` are the hosts on which this group has lately not worked.

    A replica is retired only once another one is ready. Its port stays until its host confirms, so
    that no VM gets the address of a namespace that may still run.
    """
    present = [name for name in placement.hosts if name in hosts]
    unfit = [e for e in present if hosts[e].lost or hosts[e].draining or e in failing]
    fit = [name for name in present if name not in unfit]
    used = {*failing, *(each.host for each in placement.replicas)}
    free, add = [e for e in hosts if hosts[e].accepts and e not in used], list[str]()
    while free and len(fit) + len(add) < REPLICAS:
        zones = {hosts[name].zone for name in (*fit, *add)}
        add.append(min((hosts[e].zone in zones, load.get(e, 0), e) for e in free)[2])
        free.remove(add[-1])
    roles = {name: states.get(name, State()).role for name in fit}
    retire = sorted(fit, key=lambda name: (roles[name] != MASTER, not roles[name]))[REPLICAS:]
    if any(roles.values()):
        retire += [name for name in unfit if hosts[name].draining or len(fit) >= REPLICAS]
    return Plan(tuple(add), tuple(retire), _released(placement, states, hosts))


def follow(
    pinned: Collection[str],
    placement: Placement,
    states: Mapping[str, State],
    hosts: Mapping[str, Host],
) -> Plan:
    """Plan the next step for a group whose service chooses its hosts."""
    used = {each.host for each in placement.replicas}
    return Plan(
        tuple(each for each in pinned if each in hosts and each not in used),
        tuple(each for each in placement.hosts if each not in pinned),
        _released(placement, states, hosts),
    )


def _released(
    placement: Placement, states: Mapping[str, State], hosts: Mapping[str, Host]
) -> tuple[str, ...]:
    return tuple(
        each.host
        for each in placement.replicas
        if each.host not in hosts
        or (each.retired and hosts[each.host].reports and each.host not in states)
    )


def has_quorum(states: Mapping[str, State], without: Collection[str] = ()) -> bool:
    """Return whether a pinned group has a quorum without these hosts."""
    voters = [name for name, each in states.items() if each.report.get(VOTER)]
    return 2 * sum(name not in without for name in voters) > len(states)


def needs(states: Mapping[str, State], host: str, away: Collection[str], *, for_good: bool) -> bool:
    """Return whether a pinned group cannot spare a host. A single replica may pause."""
    is_voter = bool(states[host].report.get(VOTER))
    return is_voter and (for_good or len(states) > 1) and not has_quorum(states, {host, *away})


def assignments(group: Group, placement: Placement, protected: list[str]) -> dict[str, Assignment]:
    """Return each host's assignment.

    The priority grows with each extra replica. A master that is cut off from Consul keeps its old
    one, and so yields to its replacement, which it does not know.
    """
    priority = min(PRIORITY + max(len(placement.replicas) - REPLICAS, 0), HIGHEST)
    return {
        each.host: Assignment(
            group,
            placement.subnet,
            each,
            [other.address for other in placement.replicas if other != each],
            priority,
            protected,
        )
        for each in placement.replicas
        if placement.subnet and not each.retired
    }


def findings(
    group: Group,
    placement: Placement,
    states: Mapping[str, State],
    hosts: Mapping[str, Host],
    now: float,
) -> Iterator[Finding]:
    """Yield what is wrong with a group. What only its project can fix is a note."""
    subject, masters = placement.title, [e for e in states if states[e].role == MASTER]
    errors = [f"{name}: {each.error}" for name, each in states.items() if each.error]
    reason = next(filter(None, (placement.error, *errors)), "")
    cure = _one_line(reason) or "See: bob service show netns"
    down = tuple(name for name in states if name in hosts and hosts[name].lost)
    wanted = min(REPLICAS, sum(not each.draining for each in hosts.values()))
    if any(each.rejected == group.version for each in states.values()):
        yield Finding(Level.WARNING, subject, "its last change was rejected", cure)
    elif not masters:
        yield Finding(Level.CRITICAL, subject, "no host serves it", cure)
    elif len(masters) > 1:
        what = f"{' and '.join(masters)} both hold its VIP"
        yield Finding(Level.CRITICAL, subject, what, "Run: bob verify --only network")
    elif sum(bool(each.role) and name not in down for name, each in states.items()) < wanted:
        yield Finding(Level.WARNING, subject, "it has no standby", cure, down)
    elif errors:
        yield Finding(Level.WARNING, subject, "a host cannot update it", cure)
    elif group.kind == NFS and not all(states[masters[0]].health.values()):
        yield Finding(
            Level.CRITICAL, subject, "it does not serve all shares", "See: bob logs ganesha"
        )
    elif (health := states[masters[0]].health) and not any(health.values()):
        yield Finding(Level.NOTE, subject, "all its members fail their checks", "See: bob lb show")
    if group.fault:
        what = "its last change is not applied"
        yield Finding(Level.WARNING, subject, what, _one_line(group.fault), code="change")
    if (expires := group.config.get("expires")) and expires - now < EXPIRY_SECONDS:
        what = f"its certificate expires at {timestamp(expires)}"
        yield Finding(Level.WARNING, subject, what, "bob lb set --certificate", code="certificate")


def _one_line(text: str) -> str:
    return " ".join(text.split())[:300]
