"""Finds the VMs and addresses for fencing through Ceph, to report them before any failure.

libvirt keeps each running VM's XML under /run, where a dead disk cannot block reads, and updates it
whenever a disk is attached or detached.
"""

from __future__ import annotations

import re
import socket
import threading
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from xml.etree import ElementTree

from bob import logs
from bob.daemon.parts import Beat
from bob.errors import BobError
from computeha.model import ending
from computeha.node.kept import Kept

RUNNING = Path("/run/libvirt/qemu")
LOOK_SECONDS = 1.0
OLD_SECONDS = 4.0  # older results may be stale
PATIENCE = 30.0
MONS = re.compile(r"^[ \t]*mon[ _]host[ \t]*=(.*)$", re.MULTILINE)
ADDRESS = re.compile(r"\[([0-9a-fA-F:]*:[0-9a-fA-F:]*)\]|\b(\d+\.\d+\.\d+\.\d+)\b")
PORT = 3300  # nothing is sent there
OTHER_WAYS = ("filesystem", "hostdev", "memory/source/path")  # ways to write outside Ceph


@dataclass(frozen=True, slots=True)
class Used:
    """The addresses from which this host has reached Ceph since its boot."""

    addresses: tuple[str, ...] = ()


class Disks:
    """A tracker of the VMs that write only to Ceph, and of the host's Ceph client addresses.

    When in doubt, a VM does not count as Ceph-only. `file` preserves the addresses across daemon
    restarts. Call `run` from one thread.
    """

    def __init__(
        self,
        config: Path,
        file: Kept[Used],
        now: Callable[[], float],
        tell: Callable[[], None],
        running: Path = RUNNING,
    ) -> None:
        self._config = config
        self._file = file
        self._now = now
        self._tell = tell
        self._running = running
        self._fault = logs.Fault("addresses for Ceph")
        self._used = Used()
        with suppress(BobError):  # if the file is damaged, rediscover the addresses
            self._used = file.load() or Used()
        self._known: dict[Path, tuple[int, str]] = {}
        self._seen: tuple[float, tuple[str, ...]] = float("-inf"), ()

    @property
    def seen(self) -> tuple[tuple[str, ...], tuple[str, ...]]:
        """The values for `Lease.ceph_vms` and `Lease.ceph_addresses`."""
        moment, vms = self._seen
        return (vms if self._now() - moment <= OLD_SECONDS else ()), self._used.addresses

    def run(self, stop: threading.Event, beat: Beat) -> None:
        """Poll until `stop` is set."""
        while not stop.is_set():
            beat(PATIENCE)
            self.look()
            stop.wait(LOOK_SECONDS)

    def look(self) -> None:
        """Refresh the addresses and the list of Ceph-only VMs."""
        began, before = self._now(), self.seen
        try:
            found = {*self._used.addresses, *sources(self._config.read_text())}
        except OSError:  # no VM here has its disks on Ceph
            self._seen = began, ()
            return
        if found != set(self._used.addresses):
            used = Used(tuple(sorted(found)))
            try:
                self._file.save(used)
            except BobError as error:  # a restarted daemon might then miss an address
                self._fault.failed(error)
                self._seen = began, ()
                return
            self._fault.passed()
            self._used = used
        self._seen = began, tuple(sorted(self._on_ceph()))
        if before != self.seen:
            self._tell()

    def _on_ceph(self) -> Iterable[str]:
        known = {}
        for file in self._running.glob("*.xml"):
            with suppress(OSError):  # the VM has just exited
                changed = file.stat().st_mtime_ns
                same = self._known.get(file, (0, ""))
                known[file] = same if same[0] == changed else (changed, on_ceph(file.read_text()))
        self._known = known
        return {vm for _, vm in known.values() if vm}


def on_ceph(description: str) -> str:
    """Return the id suffix of the VM in this XML, or "" if it can write outside Ceph."""
    try:
        domain = ElementTree.fromstring(description).find("domain")  # noqa: S314  # by libvirt
    except ElementTree.ParseError:
        return ""
    devices = domain.find("devices") if domain is not None else None
    if (
        domain is None
        or devices is None
        or any(devices.find(way) is not None for way in OTHER_WAYS)
    ):
        return ""
    disks = [disk for disk in devices.findall("disk") if disk.find("readonly") is None]
    for disk in disks:
        source = disk.find("source")
        if source is None or source.get("protocol") != "rbd" or disk.find("mirror") is not None:
            return ""
    return ending(domain.findtext("uuid", "")) if disks else ""


def sources(config: str) -> set[str]:
    """Return the source address that the kernel now picks for each monitor in ceph.conf."""
    found = set()
    for line in MONS.findall(config):
        for six, four in ADDRESS.findall(line):
            family = socket.AF_INET6 if six else socket.AF_INET
            with suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as probe:
                probe.connect((six or four, PORT))
                found.add(str(probe.getsockname()[0]))
    return found
