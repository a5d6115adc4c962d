"""Cgroups for the emulated hosts, on hybrid (v1 + unified) and pure v2 machines.

Each host has one cgroup in every hierarchy, so it can be killed or frozen as a whole. On hybrid
machines these are children of the creating process's cgroups, and share its limits. On pure v2 they
are created under the root.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterable
from pathlib import Path

from bob.waiting import Deadline, wait_for

CGROUP2_MAGIC = "cgroup2"
# Microseconds. With the default of 100 ms a limited host would stall instead of slowing down.
CPU_PERIOD = 20_000


class Hierarchies:
    """The parent directories of a sandbox's cgroups.

    `unified` is in cgroup v2, the only hierarchy that can kill a cgroup and report whether it is
    populated. `others` maps each v1 hierarchy's controllers ("cpu", "name=systemd") to its
    directory, and is empty on pure v2.
    """

    def __init__(self, unified: Path, others: dict[str, Path]) -> None:
        self.unified = unified
        self.others = others

    @classmethod
    def of_this_process(cls) -> Hierarchies:
        """Read the hierarchies from /proc/self. Raises `LookupError` without a v2 mount."""
        return cls.parse(
            Path("/proc/self/cgroup").read_text(), Path("/proc/self/mountinfo").read_text()
        )

    @classmethod
    def parse(cls, cgroup: str, mountinfo: str) -> Hierarchies:
        """Parse the contents of /proc/self/cgroup and /proc/self/mountinfo."""
        mounts = dict(_mounts(mountinfo))
        if "" not in mounts:
            raise LookupError("no cgroup v2 file system is mounted")
        unified, others = mounts[""], {}
        for line in cgroup.splitlines():
            _, controllers, path = line.split(":", 2)
            if not controllers:
                own = unified / path.lstrip("/")
            elif controllers in mounts:
                others[controllers] = mounts[controllers] / path.lstrip("/")
        # On pure v2, use the root: no other cgroup with processes can delegate controllers to its
        # children.
        return cls(own if others else unified, others)

    @classmethod
    def from_json(cls, record: dict[str, str]) -> Hierarchies:
        others = {name: Path(path) for name, path in record.items() if name}
        return cls(Path(record[""]), others)

    def to_json(self) -> dict[str, str]:
        """Map controllers to directories. The unified hierarchy has the key ""."""
        return {"": str(self.unified)} | {name: str(path) for name, path in self.others.items()}

    def unified_dir(self, cgroup: str) -> Path:
        """Return a cgroup's v2 directory, with cgroup.kill, cgroup.events and cgroup.procs."""
        return self.unified / cgroup

    def freezer_file(self, cgroup: str) -> tuple[Path, str, str]:
        """Return a cgroup's freezer control file, and the values that freeze and thaw it."""
        if "freezer" in self.others:
            return self.others["freezer"] / cgroup / "freezer.state", "FROZEN", "THAWED"
        return self.unified / cgroup / "cgroup.freeze", "1", "0"

    def dirs(self, cgroup: str) -> list[Path]:
        """Return a cgroup's directories in all hierarchies."""
        return [self.unified / cgroup, *(parent / cgroup for parent in self.others.values())]

    def make(self, cgroup: str) -> list[Path]:
        """Create a cgroup and its parents in all hierarchies; return its directories."""
        return [_make(top, cgroup) for top in (self.unified, *self.others.values())]

    def make_unified(self, cgroup: str) -> Path:
        """Create a cgroup in v2 only, which is enough to find and kill its processes."""
        return _make(self.unified, cgroup)

    def limit_cpus(self, cgroup: str, cpus: float) -> None:
        """Limit a cgroup and its descendants to `cpus` CPUs; 0 removes the limit.

        Raises `OSError` if the CPU controller is unavailable.
        """
        quota = round(cpus * CPU_PERIOD)
        legacy = next((top for name, top in self.others.items() if "cpu" in name.split(",")), None)
        if legacy is None:
            (_make(self.unified, cgroup) / "cpu.max").write_text(f"{quota or 'max'} {CPU_PERIOD}")
            return
        group = _make(legacy, cgroup)
        (group / "cpu.cfs_period_us").write_text(str(CPU_PERIOD))
        (group / "cpu.cfs_quota_us").write_text(str(quota or -1))

    def kill(self, cgroup: str, seconds: float = 5.0) -> None:
        """Kill all processes in a cgroup, even if frozen, and wait until they are gone.

        Kill before thawing: a host that is thawed first still responds for 100 ms. Raises
        `DeadlinePassed` if a process is still alive after `seconds`.
        """
        group = self.unified / cgroup
        if not group.is_dir():
            return
        _write(group / "cgroup.kill", "1")
        for path in [group, *(Path(folder) for folder, _, _ in os.walk(group))]:
            _write(path / "cgroup.freeze", "0")
        if "freezer" in self.others:
            for folder, _, _ in os.walk(self.others["freezer"] / cgroup, topdown=False):
                _write(Path(folder) / "freezer.state", "THAWED")
        wait_for(
            lambda: not self.populated(cgroup),
            what=f"all processes of cgroup {cgroup} gone",
            deadline=Deadline(seconds),
            interval=0.002,
        )

    def populated(self, cgroup: str) -> bool:
        """Return whether the cgroup or any descendant contains a process."""
        return _event(self.unified / cgroup, "populated")

    def frozen(self, cgroup: str) -> bool:
        """Return whether the cgroup is frozen, by the v1 or the v2 freezer."""
        if _event(self.unified / cgroup, "frozen"):
            return True
        file, _, running = self.freezer_file(cgroup)
        with contextlib.suppress(OSError):
            return file.read_text().strip() != running  # v1 says FREEZING for a while
        return False

    def remove(self, cgroup: str) -> None:
        """Remove a cgroup and its descendants from all hierarchies, skipping any in use."""
        for path in self.dirs(cgroup):
            for folder, _, _ in os.walk(path, topdown=False):
                with contextlib.suppress(OSError):
                    Path(folder).rmdir()


def _mounts(mountinfo: str) -> Iterable[tuple[str, Path]]:
    """Yield (controllers, mount point): "" for v2, "name=systemd" for a named hierarchy."""
    for line in mountinfo.splitlines():
        left, _, right = line.partition(" - ")
        kind, _, options = right.split(" ", 2)
        place = Path(left.split(" ")[4])
        if kind == CGROUP2_MAGIC:
            yield "", place
        elif kind == "cgroup":
            words = [word for word in options.split(",") if word not in ("rw", "ro", "xattr")]
            yield ",".join(word for word in words if not word.startswith("release_agent")), place


def _event(group: Path, name: str) -> bool:
    with contextlib.suppress(OSError):
        return f"{name} 1" in (group / "cgroup.events").read_text().splitlines()
    return False


def _make(top: Path, cgroup: str) -> Path:
    path = top
    for part in Path(cgroup).parts:
        _hand_down_controllers(path)
        path /= part
        path.mkdir(exist_ok=True)
        _inherit_cpuset(path)
    return path


def _hand_down_controllers(path: Path) -> None:
    """On v2, enable all of the cgroup's controllers for its children."""
    with contextlib.suppress(OSError):
        for controller in (path / "cgroup.controllers").read_text().split():
            _write(path / "cgroup.subtree_control", f"+{controller}")


def _inherit_cpuset(path: Path) -> None:
    """On v1, copy the parent's CPUs and memory nodes: an empty cpuset accepts no processes."""
    for name in ("cpuset.cpus", "cpuset.mems"):
        with contextlib.suppress(OSError):
            if not (path / name).read_text().strip():
                _write(path / name, (path.parent / name).read_text())


def _write(file: Path, text: str) -> None:
    with contextlib.suppress(OSError):
        file.write_text(text)
