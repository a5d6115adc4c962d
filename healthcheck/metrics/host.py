"""CPU, memory, disks and NICs, from /proc and /sys."""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Collection, Iterator
from pathlib import Path

from healthcheck.node.facts import NodeFacts
from sidecars.runtime.influx import Metric

SECTOR = 512


def collect(facts: NodeFacts | None) -> Iterator[Metric]:
    """Yield the host's metrics. File systems come from `facts`, as a dead mount can block."""
    used = {nic.name for nic in (facts.nics or {}).values() if nic} if facts else set()
    disks, nics = list(_disks()), list(_nics(used))
    # Bonds, bridges and VLANs repeat the traffic of their NICs.
    physical = [nic for nic in nics if _is_device("net", nic.tags["nic"])] or nics
    totals: dict[str, float] = defaultdict(float)
    for metric in (*disks, *physical):
        for name, value in metric.fields.items():
            if name.endswith("_bytes_per_s"):
                totals[name] += value
    yield Metric("host", {**_cpu(), **_memory(), **totals})
    yield from (*disks, *nics)
    for space in (facts.spaces or ()) if facts else ():
        if space.size:
            fields = usage(space.size - space.free, space.size)
            yield Metric("filesystem", fields, {"mount": space.mount.place})


def usage(used: float, size: float) -> dict[str, float]:
    """Return the usage fields of a file system."""
    return {"size_bytes": size, "used_bytes": used, "used_percent": 100 * used / size}


def _cpu() -> dict[str, float]:
    total, *cpus = (x for x in Path("/proc/stat").read_text().splitlines() if x.startswith("cpu"))
    user, nice, system, _, iowait, irq, softirq, steal = map(int, total.split()[1:9])
    percent = 100 / os.sysconf("SC_CLK_TCK") / len(cpus)
    return {
        "cores": len(cpus),
        "load": float(Path("/proc/loadavg").read_text().split()[0]),
        "+cpu_percent": (user + nice + system + irq + softirq) * percent,
        "+iowait_percent": iowait * percent,
        "+steal_percent": steal * percent,
    }


def _memory() -> dict[str, float]:
    lines = (line.split() for line in Path("/proc/meminfo").read_text().splitlines())
    size = {words[0].rstrip(":"): int(words[1]) * 1024 for words in lines}
    used = size["MemTotal"] - size["MemAvailable"]
    return {
        "memory_bytes": size["MemTotal"],
        "memory_used_bytes": used,
        "memory_percent": 100 * used / size["MemTotal"],
        "swap_used_bytes": size["SwapTotal"] - size["SwapFree"],
    }


def _is_device(kind: str, name: str) -> bool:
    return Path("/sys/class", kind, name, "device").exists()


def _disks() -> Iterator[Metric]:
    for line in Path("/proc/diskstats").read_text().splitlines():
        _, _, name, *words = line.split()
        if _is_device("block", name):
            reads, _, read, _, writes, _, written, _, _, busy = map(int, words[:10])
            yield Metric(
                "disk",
                {
                    "+reads_per_s": reads,
                    "+writes_per_s": writes,
                    "+busy_percent": busy / 10,
                    "+read_bytes_per_s": read * SECTOR,
                    "+write_bytes_per_s": written * SECTOR,
                },
                {"disk": name},
            )


def _nics(used: Collection[str]) -> Iterator[Metric]:
    for line in Path("/proc/net/dev").read_text().splitlines()[2:]:
        name, _, rest = line.strip().partition(":")
        if name in used or _is_device("net", name):
            n = [int(word) for word in rest.split()]
            yield Metric(
                "nic",
                {
                    "+rx_bytes_per_s": n[0],
                    "+tx_bytes_per_s": n[8],
                    "+errors_per_s": n[2] + n[10],
                    "+drops_per_s": n[3] + n[11],
                },
                {"nic": name},
            )
