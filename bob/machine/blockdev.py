"""Block device inspection, and the only function in Bob that erases a disk.

Uses only the standard library, because hosts also run this file as a script:

- `blockdev.py link DIRECTORY`: before an OSD starts, point `block` at the disk with its label.
- `blockdev.py erase DIRECTORY...`: for `bob reset`, erase the disks with these OSDs' labels.
"""

from __future__ import annotations

import errno
import fcntl
import hashlib
import os
import re
import shutil
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

MIB = 2**20
EDGE = 16 * MIB
"""Partition tables, superblocks and labels lie within this many bytes of a disk's ends."""
HEAD = MIB
"""The number of leading bytes that a fingerprint covers."""
SPARE_LABELS = tuple(count * 2**30 for count in (1, 10, 100, 1000))  # BlueStore, since Squid
LABEL = re.compile(rb"bluestore block device\n([0-9a-f-]{36})\n")
IDENTITY_FILES = ("wwid", "device/wwid", "dm/uuid", "serial", "device/serial")
VIRTUAL = ("loop", "ram", "zram", "sr", "fd", "md", "nbd", "drbd", "rbd", "bcache")
PARTITIONS = "/dev/disk/by-partuuid"
DB_TYPE = "b0bdb000-5c1e-4f3a-9d27-6a41e8c3f052"
"""The GPT type of a partition with an OSD's DB and WAL."""
LOCK_SECONDS = 2.0  # udev locks a disk for a moment while it probes it


class Refused(Exception):
    """The disk was not touched; the message says why."""


@dataclass(frozen=True)
class Target:
    """A disk to erase, as it was when the operator selected it.

    `identity` is its WWID or serial, or "" if it has none. The disk must still carry the label of
    `osd`, or still match `fingerprint`.
    """

    path: str
    identity: str = ""
    osd: str = ""
    fingerprint: str = ""


class Devices:
    """A host's disks, found through /sys and /dev under `root`."""

    def __init__(self, root: Path = Path("/")) -> None:
        self._root = root

    def identity(self, disk: Path) -> str:
        """Return a disk's WWID or serial, or "" if it has none."""
        for name in IDENTITY_FILES:
            if words := _text(self._sysfs(disk) / name).split():
                return "_".join(words)
        return ""

    def label(self, disk: Path) -> str:
        """Return the UUID of the OSD on a disk, or "" if there is none. Raises `OSError`."""
        with _opened(disk, os.O_RDONLY) as device:
            return _label(device)

    def is_blank(self, disk: Path) -> bool:
        """Whether both ends read as zeros. Raises `OSError`: a failed read proves nothing."""
        with _opened(disk, os.O_RDONLY) as device:
            return _is_blank(device)

    def find(self, osd: str, likely: Path | None = None) -> Path | None:
        """Find the disk with an OSD's label, scanning all disks only if `likely` lacks it.

        Raises `Refused` if the scan finds the label on two different disks.
        """
        disks = self._disks()
        if likely and likely.resolve() in disks and self._carries(likely, osd):
            return likely.resolve()
        found = [disk for disk in disks if self._carries(disk, osd)]
        if len({self.identity(disk) or str(disk) for disk in found}) > 1:
            raise Refused(f"{' and '.join(map(str, found))} are copies of one OSD: remove one")
        return found[0] if found else None

    def erase(self, target: Target) -> None:
        """Zero both ends of a disk, after verifying it through the same file descriptor.

        Idempotent. Raises `Refused` if the disk is in use or no longer matches `target`, and
        `OSError` on I/O errors.
        """
        disk = Path(target.path).resolve()
        with _exclusive(disk) as device:
            found = self.identity(disk)
            if target.identity and found != target.identity:
                raise Refused(f"{target.path} is now {found or 'another disk'}")
            if _is_blank(device):
                return
            ours = bool(target.osd) and _label(device) == target.osd
            if not ours and _fingerprint(device) != target.fingerprint:
                raise Refused(f"the content of {target.path} has changed since it was selected")
            size = _size(device)
            spans = [(size - EDGE, size), *((at, at + MIB) for at in SPARE_LABELS), (0, EDGE)]
            for start, end in spans:
                _zero(device, max(start, HEAD), min(end, size))
            # Zero the head last, so that the disk is still recognised after an interruption.
            os.fsync(device)
            _zero(device, 0, min(HEAD, size))
            os.fsync(device)

    def clear(self, disk: Path) -> None:
        """Erase space for DBs that the caller has just found to be unused. Raises like `erase`."""
        with _opened(disk, os.O_RDONLY) as device:
            found = _fingerprint(device)
        self.erase(Target(str(disk), fingerprint=found))

    def link(self, directory: Path) -> Path:
        """Point an OSD's `block` at the disk with its label. Raises `Refused` without one."""
        block, osd = directory / "block", _text(directory / "fsid").strip()
        disk = self.find(osd, block)
        if disk is None:
            raise Refused(f"no readable disk carries the label of {directory.name} ({osd})")
        relink(block, disk)
        return disk

    def _carries(self, disk: Path, osd: str) -> bool:
        try:
            return bool(osd) and self.label(disk) == osd
        except OSError:
            return False

    def _disks(self) -> list[Path]:
        """List whole disks. A multipath device is listed instead of its paths."""
        found = []
        for entry in sorted((self._root / "sys/block").iterdir()):
            mapped = entry.name.startswith("dm-") and not _is_multipath(entry)
            path_of_one = any(_is_multipath(holder) for holder in entry.glob("holders/*"))
            if not (entry.name.startswith(VIRTUAL) or mapped or path_of_one):
                found.append(self._root / "dev" / entry.name)
        return found

    def _sysfs(self, disk: Path) -> Path:
        return self._root / "sys/block" / disk.resolve().name


def relink(link: Path, target: Path) -> None:
    """Replace a symbolic link atomically."""
    new = link.with_name(f".{link.name}.new")
    new.unlink(missing_ok=True)
    new.symlink_to(target)
    new.replace(link)


def _is_multipath(entry: Path) -> bool:
    return _text(entry / "dm/uuid").startswith("mpath-")


def _text(file: Path) -> str:
    try:
        return file.read_text(encoding="ascii", errors="ignore").replace("\0", "")
    except OSError:
        return ""


@contextmanager
def _opened(disk: Path, flags: int) -> Iterator[int]:
    device = os.open(disk, flags)
    try:
        # Ceph bypasses the page cache, so cached data may be stale.
        os.posix_fadvise(device, 0, 0, os.POSIX_FADV_DONTNEED)
        yield device
    finally:
        os.close(device)


@contextmanager
def _exclusive(disk: Path) -> Iterator[int]:
    """Open a disk for exclusive writing. Raises `Refused` if it is in use.

    O_EXCL detects mounts, swap, LVM and RAID. File locks detect Ceph and QEMU.
    """
    in_use = Refused(f"{disk} is mounted or in use")
    try:
        with _opened(disk, os.O_RDWR | os.O_EXCL) as device:
            deadline = time.monotonic() + LOCK_SECONDS
            while not _lock(device):
                if time.monotonic() > deadline:
                    raise in_use
                time.sleep(0.1)
            yield device
    except OSError as error:
        if error.errno == errno.EBUSY:
            raise in_use from None
        raise


def _lock(device: int) -> bool:
    with suppress(BlockingIOError, PermissionError):
        fcntl.flock(device, fcntl.LOCK_EX | fcntl.LOCK_NB)
        fcntl.lockf(device, fcntl.LOCK_EX | fcntl.LOCK_NB)
        return True
    return False


def _size(device: int) -> int:
    size = os.lseek(device, 0, os.SEEK_END)
    if not size:  # the disk went offline
        raise OSError(errno.ENOMEDIUM, os.strerror(errno.ENOMEDIUM))
    return size


def _read(device: int, start: int, length: int) -> bytes:
    wanted = min(length, _size(device) - start)
    content = os.pread(device, wanted, start)
    if len(content) != wanted:
        raise OSError(errno.EIO, os.strerror(errno.EIO))
    return content


def _label(device: int) -> str:
    found = LABEL.match(_read(device, 0, 4096))
    return found[1].decode() if found else ""


def _fingerprint(device: int) -> str:
    return hashlib.sha256(_read(device, 0, HEAD)).hexdigest()


def _is_blank(device: int) -> bool:
    ends = (_read(device, start, EDGE) for start in (0, max(_size(device) - EDGE, 0)))
    return all(end == bytes(len(end)) for end in ends)


def _zero(device: int, start: int, end: int) -> None:
    while start < end:
        start += os.pwrite(device, bytes(min(MIB, end - start)), start)


def main(verb: str, *directories: str) -> int:
    """Run `link` or `erase` on OSD directories, skipping file-backed OSDs."""
    devices, failed = Devices(), False
    for directory in map(Path, directories):
        if not (directory / "block").is_symlink():
            continue
        try:
            disk = devices.link(directory)
            for each in (disk, *filter(Path.is_symlink, [directory / "block.db"])):
                if verb == "erase":
                    devices.erase(Target(str(each), osd=_text(directory / "fsid").strip()))
                else:
                    shutil.chown(each, "ceph", "ceph")  # ownership reverts to root at each boot
        except (Refused, OSError) as error:
            sys.stderr.write(f"{directory}: {error}\n")
            failed = True
    return int(failed)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
