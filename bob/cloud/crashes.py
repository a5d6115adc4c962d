"""Compute HA's records of crashed VMs, as findings and as messages."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from bob.clients.consul import Consul, KvEntry
from bob.daemon.codec import Shelf
from bob.durations import rounded
from bob.keys import HA_RECOVERIES
from computeha.restart.decide import MOVE_AT
from computeha.restart.facts import Crash, Recovery
from healthcheck.findings import Finding, Level

SUBJECT = "crashed VM"


def parse(entries: Iterable[KvEntry]) -> list[Crash]:
    """Parse crash records from KV entries."""
    return list(Shelf(Crash, "").read(entries).values())


def history(consul: Consul) -> list[Crash]:
    """Return the closed crash records, oldest first."""
    return parse(consul.kv.list(HA_RECOVERIES))


def findings(crashes: Iterable[Crash]) -> Iterator[Finding]:
    """Yield a finding for each VM that is down but should be running."""
    for crash in crashes:
        if crash.recovery is Recovery.DOWN and not crash.back:
            yield Finding(
                Level.WARNING,
                SUBJECT,
                f"{_crashed(crash)}, and is not running yet",
                "Compute HA restarts it. If it does not: bob ha status",
                members=(_member(crash),),
            )
        elif crash.recovery is Recovery.FAILED:
            yield Finding(
                Level.CRITICAL,
                SUBJECT,
                f"{_crashed(crash)}, and stays off: {crash.why}",
                f"See /var/log/libvirt/qemu and dmesg on {crash.host}. Then: openstack server "
                f"reboot --hard {crash.vm}. To leave it off, set its property ha=off.",
                members=(_member(crash),),
            )


def outcome(crash: Crash) -> str:
    """Describe the outcome of a crash that needs no operator; otherwise return ""."""
    if crash.recovery is Recovery.OFF:
        return f"{_crashed(crash)}, and stays off: {crash.why}"
    if crash.recovery is not Recovery.RUNNING:
        return ""
    text = f"{_crashed(crash)}, and runs again after about {rounded(crash.back - crash.at)}"
    if len(crash.times) == MOVE_AT:
        text += f"; after {MOVE_AT} crashes within an hour, Bob tries to live-migrate it"
    return text


def _member(crash: Crash) -> str:
    return f"{crash.vm} ({crash.recovery})"


def _crashed(crash: Crash) -> str:
    return f"{crash.name or crash.vm} crashed on {crash.host}"
