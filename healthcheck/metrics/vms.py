"""VM metrics from libvirt, read by a virsh child because libvirt can block on a dead disk.

Guest responses are untrusted. Their size, their values and the number of series they can create are
limited, and the VM's identity comes from the host.
"""

from __future__ import annotations

import json
import re
import time
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from xml.etree import ElementTree

from bob.waiting import Deadline
from healthcheck.metrics.host import usage
from healthcheck.node.children import Children
from sidecars.runtime.influx import Metric

RUNNING = Path("/run/libvirt/qemu")
STATS = (
    "virsh", "--readonly", "--connect", "qemu:///system", "domstats", "--raw", "--nowait",
    "--list-active", "--cpu-total", "--balloon", "--interface", "--block",
)  # fmt: skip
FILESYSTEMS = (
    'virsh --connect qemu:///system qemu-agent-command --timeout 5 "$0" '
    """'{"execute": "guest-get-fsinfo"}' 2>/dev/null | head -c 65536"""
)
VIRSH_SECONDS, GUESTS_SECONDS, GUEST_INTERVAL = 10.0, 10.0, 300.0
PARALLEL = 4
MOUNTS, MOUNT_LENGTH = 32, 128
ALWAYS_FULL = ("squashfs", "iso9660", "udf", "CDFS", "UDF")
COUNTERS = {
    "block.rd.bytes": "+read_bytes_per_s",
    "block.wr.bytes": "+write_bytes_per_s",
    "block.rd.reqs": "+reads_per_s",
    "block.wr.reqs": "+writes_per_s",
    "net.rx.bytes": "+rx_bytes_per_s",
    "net.tx.bytes": "+tx_bytes_per_s",
}


@dataclass(frozen=True)
class Domain:
    """A running VM. `agent`: its guest agent is connected."""

    tags: Mapping[str, str]
    cores: int
    agent: bool


def parse_domain(status: bytes) -> Domain:
    """Parse libvirt's status file for a running domain."""
    root = ElementTree.fromstring(status)  # noqa: S314 - written by libvirt
    nova = "domain/metadata/{*}instance/"
    tags = {
        "vm": root.findtext("domain/uuid", ""),
        "name": root.findtext(nova + "{*}name") or root.findtext("domain/name") or "",
        "project": root.findtext(nova + "{*}owner/{*}project", ""),
    }
    agent = root.find(".//channel/target[@name='org.qemu.guest_agent.0'][@state='connected']")
    return Domain(tags, int(root.findtext("domain/vcpu", "1")), agent is not None)


def parse_stats(output: str, domains: Mapping[str, Domain]) -> Iterator[Metric]:
    """Parse the output of `virsh domstats`, summing over disks and NICs."""
    for name, block in re.findall(r"(?m)^Domain: '(.*)'\n((?:  .*\n?)*)", output):
        if (domain := domains.get(name)) is None:
            continue
        stats: Counter[str] = Counter()
        for key, value in re.findall(r"(?m)^  (\S+)=(\d+)$", block):
            stats[re.sub(r"\.\d+\.", ".", key)] += int(value)
        fields: dict[str, float] = {to: stats[key] for key, to in COUNTERS.items() if key in stats}
        fields["cores"] = domain.cores
        if "cpu.time" in stats:
            fields["+cpu_percent"] = stats["cpu.time"] / 1e7 / domain.cores
        if size := stats["balloon.maximum"]:
            fields["memory_bytes"] = size * 1024
            used = stats["balloon.rss"]  # fallback for guests without a balloon driver
            if "balloon.usable" in stats:
                used = stats["balloon.available"] - stats["balloon.usable"]
            if (used := min(used, size)) > 0:
                fields |= {"memory_used_bytes": used * 1024, "memory_percent": 100 * used / size}
        yield Metric("vm", fields, domain.tags)


def parse_filesystems(answer: str, domain: Domain, seen: set[str]) -> Iterator[Metric]:
    """Parse the guest agent's list of file systems.

    `seen` collects every mount point that this VM has reported, to cap the number of series.
    """
    try:
        listed = list(json.loads(answer)["return"])
    except (ValueError, KeyError, TypeError, RecursionError):
        return
    found = {}
    for each in listed:
        match each:
            case {"mountpoint": str(mount), "used-bytes": int(used), "total-bytes": int(size)} if (
                0 <= used <= size and 0 < size < 2**63 and each.get("type") not in ALWAYS_FULL
            ):
                mount = mount.rstrip("\\")
                valid = 0 < len(mount) <= MOUNT_LENGTH and mount.isprintable()
                if valid and (mount in seen or len(seen) < MOUNTS):
                    seen.add(mount)
                    found[mount] = usage(used, size)
    for mount, fields in found.items():
        yield Metric("vm_filesystem", fields, {**domain.tags, "mount": mount})


class Proxy:
    """Collects metrics on behalf of this host's VMs. Spawns no process if there are none."""

    def __init__(self, children: Children) -> None:
        self._children = children
        self._domains: dict[str, Domain] = {}
        self._due: dict[str, float] = {}
        self._mounts: dict[str, set[str]] = {}

    def stats(self) -> Iterator[Metric]:
        """Refresh the list of running VMs and yield libvirt's statistics for them."""
        self._domains = {}
        for file in RUNNING.glob("*.xml"):
            with suppress(FileNotFoundError, ElementTree.ParseError):  # the VM just stopped
                self._domains[file.stem] = parse_domain(file.read_bytes())
        if self._domains:
            ended = self._children.run("virsh", STATS, VIRSH_SECONDS)
            yield from parse_stats(ended.output, self._domains)

    def filesystems(self) -> Iterator[Metric]:
        """Yield file system usage for the guests that are due, most overdue first.

        No new query starts after `GUESTS_SECONDS`.
        """
        now, limit, domains = time.monotonic(), Deadline(GUESTS_SECONDS), self._domains
        self._due = {name: self._due.get(name, 0.0) for name in domains}
        self._mounts = {name: self._mounts.get(name, set()) for name in domains}
        due = sorted((at, n) for n, at in self._due.items() if at <= now and domains[n].agent)
        while due and not limit.passed():
            programs = {name: ("sh", "-c", FILESYSTEMS, name) for _, name in due[:PARALLEL]}
            del due[:PARALLEL]
            self._due |= dict.fromkeys(programs, now + GUEST_INTERVAL)
            for name, ended in self._children.run_all(programs, VIRSH_SECONDS).items():
                if ended:
                    yield from parse_filesystems(ended.output, domains[name], self._mounts[name])
