"""The hosts' reports on attached NFS exports, and the one finding that they add up to."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass

from bob.clients.consul import Consul
from bob.keys import NAS_REPORTS, TIERS_KEY
from healthcheck.findings import Finding, Level

HANGS, FULL, READ_ONLY, UNMOUNTED = "is not responding", "is full", "is read-only", "does not mount"
NEARLY_FULL = 85
CURES = {
    HANGS: "Check the NAS and its network. VMs wait, and go on by themselves: do not unmount it.",
    FULL: "Free space on it, or enlarge it. Paused VMs then resume.",
    READ_ONLY: "Export it read-write again. Paused VMs then resume.",
}
OTHERWISE = "Export it to every host with NFS 4.1, read-write and no_root_squash."


@dataclass(frozen=True)
class Result:
    """One host's last probe. `used` is in percent."""

    fault: str = ""
    detail: str = ""
    size: int = 0
    used: int = 0

    @property
    def is_down(self) -> bool:
        """Whether files cannot even be deleted."""
        return self.fault not in ("", FULL)


def read(consul: Consul, name: str, *, fresh: bool = False) -> dict[str, Result]:
    """Return the results by host; with `fresh`, only those for the current record of tiers."""
    index = entry.modify_index if fresh and (entry := consul.kv.get(TIERS_KEY)) else 0
    found = {e.key.removeprefix(NAS_REPORTS): e.json() for e in consul.kv.list(NAS_REPORTS)}
    return {
        host: Result(**each["exports"][name])
        for host, each in found.items()
        if name in each["exports"] and each["index"] >= index
    }


def faults(results: Mapping[str, Result]) -> dict[str, Result]:
    """Return the failed probes."""
    return {host: each for host, each in sorted(results.items()) if each.fault}


def few(hosts: Collection[str]) -> str:
    """Name the first hosts, and count the others."""
    return ", ".join(sorted(hosts)[:5]) + f" and {len(hosts) - 5} more" * (len(hosts) > 5)


def describe(failed: Mapping[str, Result], hosts: int) -> str:
    """Say what is wrong, and where unless that is everywhere."""
    first = next(iter(failed.values()))
    where = f" on {few(failed)}" * (len(failed) < hosts)
    return f"{first.fault}{where}: {first.detail}".removesuffix(": ")


def finding(name: str, results: Mapping[str, Result], live: Collection[str]) -> Finding | None:
    """Return what is wrong with an export, as the `live` hosts see it."""
    subject, seen = f"NAS {name}", {host: results.get(host, Result(UNMOUNTED)) for host in live}
    if failed := faults(seen):
        cure = CURES.get(next(iter(failed.values())).fault, OTHERWISE)
        return Finding(Level.CRITICAL, subject, describe(failed, len(live)), cure)
    if any(each.used >= NEARLY_FULL for each in seen.values()):
        cure = "Free space on it, or enlarge it: VMs are paused when it is full."
        return Finding(Level.WARNING, subject, f"is over {NEARLY_FULL}% full", cure)
    return None
