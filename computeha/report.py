"""The leader's status report on all hosts, for the CLI, Consul's UI and Prometheus. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from bob.daemon.check import CRITICAL, PASSING, WARNING, Said
from bob.daemon.codec import SCHEMA
from bob.daemon.metrics import Sample
from computeha.config import Action
from computeha.evacuation.facts import HostFacts, Progress
from computeha.fencing import NO_BMC, NOT_ASKED, OWN
from computeha.leader.network_state import Heard
from computeha.leader.situation import HostState, Situation
from computeha.model import Isolation, Lease, Link, Record, Stage

LIMIT = 4000  # bytes; Consul truncates check output at 4 KiB (check_output_max_size)
MORE = "... and {count} more: bob ha status"
ALL_WELL = "all compute hosts are healthy"
HEAD = ("HOST", "STAGE", "NETWORKS", "STATUS")
MOVING = (Stage.EVACUATING, Stage.MIGRATING)


@dataclass(frozen=True)
class Known:
    """The inputs to a report.

    - `facts`: the latest facts from Nova, by host.
    - `bmcs`: every host that has a BMC account, with the BMC's fault or "".
    - `missing`: messages about cluster-wide problems.
    - `ceph`: whether Ceph can blocklist a host.
    """

    leader: str
    networks: Sequence[str]
    situations: Mapping[str, Situation] = field(default_factory=dict)
    progress: Mapping[str, Progress] = field(default_factory=dict)
    facts: Mapping[str, HostFacts] = field(default_factory=dict)
    bmcs: Mapping[str, str] = field(default_factory=dict)
    missing: tuple[str, ...] = ()
    ceph: bool = False


def calm(record: Record, lease: Lease | None, networks: Sequence[str]) -> Situation:
    """Build the situation of a healthy host, which the leader did not need to evaluate."""
    host_state = HostState(
        Action.NONE, "all its networks are up", True, 0.0, (Link.UP,) * len(networks)
    )
    return Situation(record, host_state, 0.0, Heard(lease, 0.0) if lease else None)


def document(known: Known) -> dict[str, Any]:
    """Build the machine-readable report. Decisions are in the host records instead.

    The report has no timestamps, so it changes only when its content does.
    """
    return {
        "schema": SCHEMA,
        "leader": known.leader,
        "missing": list(known.missing),
        "hosts": {
            host: _host(host, situation, known) for host, situation in known.situations.items()
        },
    }


def said(known: Known) -> Said:
    """Build the Consul check: a summary and a table of hosts needing attention, worst first."""
    levels = {host: _level(host, situation, known) for host, situation in known.situations.items()}
    bad = [host for level in (CRITICAL, WARNING) for host in levels if levels[host] == level]
    rows = [
        (
            host,
            known.situations[host].record.stage,
            " ".join(known.situations[host].host_state.links),
            _sentence(host, known.situations[host], known),
        )
        for host in bad
    ]
    head = [f"{len(rows)} of {len(levels)} hosts need attention" if rows else ALL_WELL]
    status = CRITICAL if CRITICAL in levels.values() else WARNING
    return Said(
        status if rows or known.missing else PASSING,
        "\n".join(_fitting([*head, *known.missing, *_table(rows)])),
    )


def samples(known: Known) -> Iterator[Sample]:
    """Yield Prometheus counts of hosts by stage and link state, held hosts and VMs to move."""
    stages = Counter(situation.record.stage for situation in known.situations.values())
    for stage in Stage:
        yield Sample("computeha_hosts", stages[stage], {"stage": stage})
    for place, network in enumerate(known.networks):
        links = Counter(
            situation.host_state.links[place] for situation in known.situations.values()
        )
        for link in Link:
            yield Sample("computeha_links", links[link], {"network": network, "link": link})
    held = sum(bool(situation.record.held) for situation in known.situations.values())
    yield Sample("computeha_held_hosts", held)
    moving = sum(
        len(_moving(host, situation, known)) for host, situation in known.situations.items()
    )
    yield Sample("computeha_vms_to_move", moving)


def _host(host: str, situation: Situation, known: Known) -> dict[str, Any]:
    lease, progress = situation.lease, _progress(host, situation, known)
    found: dict[str, Any] = {
        "networks": dict(zip(known.networks, situation.host_state.links, strict=True)),
        "why": situation.host_state.why,
        "action": situation.host_state.action,
        "certain": situation.host_state.certain,
        "lost": situation.lost,
        "bmc": known.bmcs.get(host, NO_BMC) or OWN,
        "nova": progress.said if progress else "",
        "moving": _moving(host, situation, known),
        "left": sorted(progress.left.values()) if progress else [],
    }
    if (level := _level(host, situation, known)) != PASSING:
        found["attention"] = {"level": level, "why": _sentence(host, situation, known)}
    if found["moving"]:
        found["names"] = {vm.id: vm.name for vm in known.facts[host].vms}
    if lease is None:
        return found | {"phase": "never heard"}
    return found | {
        "phase": lease.phase,
        "vms": 0 if situation.proof else lease.running,
        "armed": lease.armed,
        "softdog": lease.softdog,
        "isolation": lease.isolation,
        "unprovable": unprovable(host, situation, known),
    }


def unprovable(host: str, situation: Situation, known: Known) -> str:
    """Return why nothing could prove the host's VMs dead if it went silent, or "".

    An unchecked BMC is assumed healthy, since every new leader starts that way. A host that runs
    neither nova-compute nor VMs has nothing to lose.
    """
    lease, bmc = situation.lease, known.bmcs.get(host, NO_BMC)
    if lease is None or bmc in ("", NOT_ASKED) or not (lease.compute or lease.vms):
        return ""
    if lease.armed and lease.isolation is Isolation.FENCE:
        return ""
    if known.ceph and lease.ceph_addresses and set(lease.vms) <= set(lease.ceph_vms):
        return ""
    watchdog = "isolation: keep" if lease.armed else "no watchdog is armed"
    what = "no BMC" if bmc == NO_BMC else f"BMC: {bmc}"
    return f"if it goes silent, nothing can prove that its VMs are dead ({watchdog}, {what})"


def _progress(host: str, situation: Situation, known: Known) -> Progress | None:
    found = known.progress.get(host)
    return found if found and found.is_for(situation.record) else None


def _moving(host: str, situation: Situation, known: Known) -> list[str]:
    """Return the names of the VMs that still have to leave the host, according to Nova."""
    facts = known.facts.get(host)
    if facts is None or situation.record.stage not in MOVING:
        return []
    return sorted(vm.name for vm in facts.vms)


def _level(host: str, situation: Situation, known: Known) -> str:
    """Return the check status that reflects how urgently the host needs an operator."""
    record = situation.record
    if record.held and record.stage in (Stage.FENCING, Stage.IN_SERVICE):
        return CRITICAL  # its VMs may be down, and recovery is blocked
    well = situation.host_state.well and situation.host_state.action is Action.NONE
    well = well and not unprovable(host, situation, known)
    return PASSING if record.stage is Stage.IN_SERVICE and (well or situation.away) else WARNING


def _sentence(host: str, situation: Situation, known: Known) -> str:
    record, progress = situation.record, _progress(host, situation, known)
    if record.stage is Stage.IN_SERVICE:
        calm = situation.host_state.well and situation.host_state.action is Action.NONE
        return (
            record.held
            or (unprovable(host, situation, known) if calm else "")
            or situation.host_state.why
        )
    parts = (record.reason, record.proof, record.held, progress.said if progress else "")
    return "; ".join(part for part in parts if part)


def _table(rows: Sequence[tuple[str, ...]]) -> list[str]:
    if not rows:
        return []
    widths = [max(len(row[column]) for row in (HEAD, *rows)) for column in range(len(HEAD) - 1)]
    return [
        "  ".join([*(cell.ljust(width) for cell, width in zip(row, widths, strict=False)), row[-1]])
        for row in (HEAD, *rows)
    ]


def _fitting(lines: list[str]) -> list[str]:
    """Truncate the lines to Consul's output limit, adding a count of those omitted."""
    left, kept = LIMIT - len(MORE) - 8, 0
    for line in lines:
        left -= len(line.encode()) + 1
        kept += left >= 0
    hidden = len(lines) - kept
    return [*lines[:kept], MORE.format(count=hidden)] if hidden else lines
