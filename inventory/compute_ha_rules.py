"""Validation of the `compute_ha` section: safe fencing times, the matrix, and fencing warnings."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import product

from inventory.document import Place
from inventory.facts import Facts
from inventory.findings import Finding
from inventory.model import ComputeHa, Times
from inventory.names import NetworkName

SHARED_POWER_FROM = 20  # with this many compute nodes, some probably share a chassis or a PDU
SECTION = "compute_ha"
RENEWAL_SECONDS = 1.0  # the lease renewal interval, and its timeout on each network
ALONE_SECONDS = 6.0  # long enough for a Consul agent to restart (3 s on a busy host)
LEAST_KILL = 1.0
LEAST_WATCHDOG = 5.0  # the daemon that feeds it may restart
LEAST_MARGIN = 1.0
DRIFT = 0.05  # allows for clock drift, and for busy hosts polling late
UP, DOWN = "up", "down"


def compute_ha_faults(section: ComputeHa, networks: Sequence[str]) -> Iterator[Finding]:
    """Yield the errors in a `compute_ha` section that could let a VM run on two hosts.

    `networks` are the cluster's networks, in order. A compute node counts its lease from when it
    sent the last acknowledged renewal, and the other nodes from when they saw it. The configured
    times must therefore cover every delay on either side.
    """
    for name, message in _times(section.times, len(networks)):
        yield Finding((SECTION, "times", name), message)
    if section.matrix:
        yield from _matrix(section, networks)


def compute_ha_keeps_its_rules(facts: Facts) -> Iterator[Finding]:
    """Validate the `compute_ha` section, unless no networks are declared (reported elsewhere)."""
    if facts.compute_ha is not None and facts.declared:
        yield from compute_ha_faults(
            facts.compute_ha, [n for n in NetworkName if n in facts.declared]
        )


def compute_ha_has_somebody_to_help(facts: Facts) -> Iterator[Finding]:
    """Warn if compute HA can never fence a node.

    The compute role is easily forgotten, and in a small cluster one node can exceed `max_percent`.
    """
    if facts.compute_ha is None:
        return
    count = sum(node.computes for node in facts.nodes)
    if not count:
        yield Finding((SECTION,), "has no effect: no node has the compute role")
    elif facts.compute_ha.max_percent * count < 100:
        yield Finding(
            (SECTION, "max_percent"),
            f"no node is ever fenced: one of {count} is {100 / count:.0f} % of all, and more than "
            f"{facts.compute_ha.max_percent} % counts as a common-cause failure",
        )


def fencing_scales(facts: Facts) -> Iterator[Finding]:
    """Warn of `max_hosts: 1` in a large cluster, where two failures at once are not a storm."""
    count = sum(node.computes for node in facts.nodes)
    if facts.compute_ha and facts.compute_ha.max_hosts == 1 and count >= SHARED_POWER_FROM:
        yield Finding(
            (SECTION, "max_hosts"),
            f"if two of the {count} compute nodes fail together, neither is fenced; use auto",
        )


def death_can_be_proved(facts: Facts) -> Iterator[Finding]:
    """Warn of a missing watchdog or BMC: evacuation needs proof that a host's VMs are dead."""
    if facts.compute_ha is None:
        return
    if facts.compute_ha.watchdog == "none":
        yield Finding(
            (SECTION, "watchdog"),
            "without a watchdog, only the BMC can prove that a silent node is dead: if that does "
            "not respond either, its VMs stay down",
        )
    for node in facts.nodes:
        if node.computes and node.bmc is None:
            yield Finding(
                node.place,
                "a compute node without a bmc: if it goes silent, evacuation waits for its "
                "watchdog",
            )


def _times(times: Times, networks: int) -> Iterator[tuple[str, str]]:
    """Yield the key and an explanation for each time that is below its safe minimum."""
    total = times.lease + times.kill + times.watchdog
    renewals = (
        "a renewal must have time to fail on every network before the lease expires (1 s until "
        f"the next one, 1 s for each network of {networks}, 1 s to spare)"
    )
    delays = (
        f"{LEAST_MARGIN:g} s and {100 * DRIFT:g} % of lease + kill + watchdog ({total:g} s), "
        "because clocks drift and busy hosts are late"
    )
    lease = RENEWAL_SECONDS * (networks + 2), renewals
    if networks == 1:
        lease = ALONE_SECONDS, "there is only one network, and its Consul agent may restart"
    least = {
        "lease": lease,
        "kill": (LEAST_KILL, "no host can kill all its VMs and confirm it faster"),
        "watchdog": (LEAST_WATCHDOG, "a restarting daemon must be back in time to feed it"),
        "margin": (LEAST_MARGIN + DRIFT * total, delays),
    }
    for name, (seconds, why) in least.items():
        if (given := getattr(times, name)) < seconds:
            yield name, f"{given:g} s < {seconds:g} s: {why}"


def _matrix(section: ComputeHa, networks: Sequence[str]) -> Iterator[Finding]:
    place: Place = (SECTION, "matrix")
    order = ", ".join(networks)
    rows: dict[tuple[str, ...], str] = {}
    for row, action in section.matrix.items():
        words = tuple(row.split())
        if wrong := [word for word in words if word not in (UP, DOWN)]:
            yield Finding(
                (*place, row),
                f"{wrong[0]!r} is neither up nor down; write one of them for each network: {order}",
            )
        elif len(words) != len(networks):
            yield Finding(
                (*place, row), f"{len(words)} words for {len(networks)} networks: {order}"
            )
        elif words in rows:
            yield Finding((*place, row), "the same row is given twice")
        else:
            rows[words] = action
    needed = list(product((UP, DOWN), repeat=len(networks)))
    if missing := [" ".join(row) for row in needed if row not in rows]:
        yield Finding(place, f"rows are missing ({order}): {'; '.join(missing)}")
    if rows.get(needed[0], "none") != "none":
        well = " ".join(needed[0])
        yield Finding((*place, well), f"{rows[needed[0]]}, while all networks are up: must be none")
