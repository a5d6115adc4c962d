"""Rules about memory, CPU, clock, units and frozen guests. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from bob.keys import SATURATED_CPU
from healthcheck.findings import Finding, Level, ok
from healthcheck.node.facts import Clock, Connections, Memory, NodeFacts, Unit
from sidecars.compute import conntrack

LOW_MEMORY, LAST_MEMORY = 0.10, 0.04
# Tokens and leases tolerate seconds of clock skew; Ceph's monitors and cross-host logs do not.
AHEAD_SECONDS, FAR_SECONDS = 0.5, 5.0
NEAR_SECONDS = 0.2  # a slower echo measures network delay rather than clock offset
NEARLY_FULL = 0.9  # of the connection table, or of one VM network's part of it
RESTARTS = 3  # in ten minutes: more than an upgrade needs
FROZEN_SECONDS = 60.0  # a snapshot takes only a few seconds
ROBOT = "bob-agent"  # the unit that needs more than the standard library
ACTIVE, STARTING = "active", ("activating", "reloading")


def judge(facts: NodeFacts) -> Iterator[Finding]:
    """Yield findings for the host facts observed so far."""
    if facts.memory is not None:
        yield from _memory(facts.memory, facts.recent.get(("killed", ""), 0))
    if facts.saturated:
        yield Finding(
            Level.NOTE,
            SATURATED_CPU,
            "is saturated: services start one at a time, and slow ones are not restarted",
            "See what uses it: systemd-cgtop",
        )
    yield from _clock(facts, facts.clock)
    yield from _names(facts)
    if facts.connections and facts.connections.limit:
        yield from _connections(facts.connections)
    for vm, seconds in sorted((facts.freezes or {}).items()):
        if seconds >= FROZEN_SECONDS:
            yield Finding(
                Level.CRITICAL,
                f"VM {vm}",
                "its file systems may still be frozen after a snapshot or backup",
                "Bob keeps trying to thaw them. Check the guest agent and its freeze hooks, or "
                f"reset the VM: bob vm restart --hard {vm}",
            )
    for unit in facts.units or ():
        if facts.lost_python and unit.name == ROBOT and unit.state != ACTIVE:
            yield Finding(
                Level.CRITICAL,
                unit.name,
                f"cannot run: it was built for Python {facts.lost_python}, which is no longer "
                "installed",
                "bob init -f cluster.yaml",
            )
        else:
            yield from _unit(unit, facts.recent.get(("restarts", unit.name), 0))


def _memory(memory: Memory, killed: int) -> Iterator[Finding]:
    share = memory.available / memory.total
    cure = "See what uses it: ps aux --sort -rss | head. Move services away or add memory."
    if killed:
        yield Finding(
            Level.WARNING,
            "memory",
            "the kernel's OOM killer has killed processes",
            "journalctl -k | grep -i 'killed process': a line with 'Memory cgroup' means that a "
            f"service hit its own limit, any other that the host ran out. {cure}",
        )
    if share < LOW_MEMORY:
        level = Level.CRITICAL if share < LAST_MEMORY else Level.WARNING
        yield Finding(level, "memory", f"less than {LOW_MEMORY:.0%} is free", cure)
    elif not killed:
        yield ok("memory", "enough is free")


def _connections(table: Connections) -> Iterator[Finding]:
    cure = "Find the busiest source (conntrack -L), or raise net.netfilter.nf_conntrack_max."
    part = table.count / table.limit
    if part >= NEARLY_FULL:
        what = "is nearly full: new connections of the host and its VMs are dropped"
        yield Finding(Level.CRITICAL, "connection table", what, cure)
    elif table.limit >= conntrack.FEWEST and part >= NEARLY_FULL / conntrack.ZONES:
        what = "holds as much as one VM network may use: that network may drop new connections"
        yield Finding(Level.WARNING, "connection table", what, cure)


def _clock(facts: NodeFacts, clock: Clock | None) -> Iterator[Finding]:
    cure = "Synchronise it with chrony or systemd-timesyncd: timedatectl status; chronyc makestep"
    near = {
        who: echo.ahead for who, echo in (facts.echoes or {}).items() if echo.took <= NEAR_SECONDS
    }
    off = abs(_median(near.values())) if near else 0.0
    neighbours = len({name for _, name in near})
    # With only one neighbour, there is no telling whose clock is wrong.
    if off >= AHEAD_SECONDS:
        level = Level.CRITICAL if off >= FAR_SECONDS and neighbours > 1 else Level.WARNING
        whom = "most neighbours" if neighbours > 1 else "its only neighbour"
        size = "seconds" if off >= FAR_SECONDS else "a fraction of a second or more"
        yield Finding(level, "clock", f"differs from {whom} by {size}", cure)
    elif clock is not None and not clock.disciplined:
        yield Finding(Level.NOTE, "clock", "is not synchronised by NTP", cure)
    elif clock is not None or near:
        yield ok("clock", "agrees with the neighbours" if near else "is synchronised by NTP")


def _names(facts: NodeFacts) -> Iterator[Finding]:
    mgmt = (facts.pools or {}).get("mgmt")
    if facts.names is None or mgmt is None or mgmt.error:
        return  # resolution needs Consul, whose failure is reported elsewhere
    if facts.names:
        yield ok("names", "*.consul resolves")
    else:
        yield Finding(
            Level.WARNING,
            "names",
            "*.consul does not resolve",
            "The first nameserver in /etc/resolv.conf must be 127.0.0.1. Bob restores that within "
            "seconds, unless it cannot: lsattr /etc/resolv.conf; journalctl -u bob-agent",
        )


def _median(values: Collection[float]) -> float:
    """Return the upper median, which is close enough and avoids the large `statistics` import."""
    return sorted(values)[len(values) // 2]


def _unit(unit: Unit, restarts: int) -> Iterator[Finding]:
    journal = f"journalctl -u {unit.name} -n 50"
    if unit.state in STARTING and restarts >= RESTARTS:
        yield Finding(Level.CRITICAL, unit.name, "exits right after each start", journal)
    elif unit.state in STARTING:
        yield Finding(Level.WARNING, unit.name, "is not ready yet", journal)
    elif unit.state != ACTIVE:
        why = f" ({unit.result})" if unit.result not in ("", "success") else ""
        yield Finding(
            Level.CRITICAL,
            unit.name,
            f"is not running: {unit.state or 'unknown'}{why}",
            f"{journal}; systemctl restart {unit.name}",
        )
    elif restarts >= RESTARTS:
        yield Finding(Level.WARNING, unit.name, "keeps restarting", journal)
    else:
        yield ok(unit.name, "runs")
