"""Rules about file systems and disks. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from healthcheck.findings import Finding, Level, ok
from healthcheck.node.facts import Disk, Mount, NodeFacts, Space
from healthcheck.node.mounts import LOCAL, ROOT

GIB = 1024**3
# Both limits must be crossed, as 5% is plenty on a large disk and nothing on a small one. The
# second pair is critical because databases and Consul's Raft stop writing on a full disk.
LOW_SHARE, LOW_BYTES = 0.15, 20 * GIB
LAST_SHARE, LAST_BYTES = 0.05, 4 * GIB
LOW_INODES, LAST_INODES = 0.10, 0.02


def judge(facts: NodeFacts) -> Iterator[Finding]:
    """Yield findings for each file system and disk probed so far."""
    for space in facts.spaces or ():
        yield from _space(space)
    for disk in facts.disks or ():
        yield from _disk(disk)


def _space(space: Space) -> Iterator[Finding]:
    place = space.mount.place
    if space.hangs:
        yield Finding(
            Level.CRITICAL, place, f"is not responding ({space.mount.kind})", _revival(space.mount)
        )
        return
    found = list(_faults(space))
    yield from found or (ok(place, "has space"),)


def _revival(mount: Mount) -> str:
    # Load alone can cause the timeout, so never advise unmounting a local disk.
    if mount.kind in LOCAL or mount.place == ROOT:
        return "Check dmesg and the load: is the disk failing?"
    return (
        "Bring its server back, and the processes continue. Only if it will never return, and no "
        f"VM has a disk there: umount -f -l {mount.place}"
    )


def _faults(space: Space) -> Iterator[Finding]:
    place, mount = space.mount.place, space.mount
    if mount.readonly and not mount.wants_readonly:
        yield Finding(
            Level.CRITICAL,
            place,
            "is read-only: the kernel does that after an error",
            f"Check dmesg and the disk, then: mount -o remount,rw {place}",
        )
    if space.size and (level := _level(space)):
        much = "nearly full" if level is Level.WARNING else "full"
        yield Finding(
            level,
            place,
            f"is {much}",
            # No -a: it would delete images that are in no registry and that a failover needs.
            f"Free some space: du -xh -d 2 {place} | sort -h | tail; docker image prune",
        )
    if space.inodes and (level := _inode_level(space)):
        much = "few" if level is Level.WARNING else "no"
        yield Finding(
            level,
            place,
            f"has {much} inodes left",
            f"Remove small files: du --inodes -xd 2 {place} | sort -n | tail",
        )


def _level(space: Space) -> Level | None:
    share = space.free / space.size
    if share < LAST_SHARE and space.free < LAST_BYTES:
        return Level.CRITICAL
    if share < LOW_SHARE and space.free < LOW_BYTES:
        return Level.WARNING
    return None


def _inode_level(space: Space) -> Level | None:
    share = space.inodes_free / space.inodes
    if share < LAST_INODES:
        return Level.CRITICAL
    return Level.WARNING if share < LOW_INODES else None


def _disk(disk: Disk) -> Iterator[Finding]:
    subject = f"disk {disk.name}"
    why = f": {disk.detail}" if disk.detail else ""
    if disk.passed is False:
        yield Finding(
            Level.CRITICAL,
            subject,
            f"reports that it is failing{why}",
            f"Replace it: with `bob disk replace NODE:{disk.name}` if Ceph uses it, otherwise "
            f"after `bob maintain NODE`. See smartctl -a /dev/{disk.name}",
        )
    elif disk.detail:
        yield Finding(
            Level.WARNING, subject, disk.detail, f"smartctl -a /dev/{disk.name}; plan to replace it"
        )
    elif disk.passed:
        yield ok(subject, "passed its SMART check")
