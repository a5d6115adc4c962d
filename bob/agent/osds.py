"""One OSD of this host: create it, start it, stop it, or erase its disk."""

from __future__ import annotations

import shutil
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from bob.agent import ceph_daemons as daemons
from bob.agent.db_partitions import DbPartition
from bob.agent.units import Units
from bob.agent.work import Work
from bob.errors import Permanent, Temporary
from bob.machine.blockdev import Devices, Refused, Target, relink
from bob.storage.disks import GB, is_file

CHECK = (
    "Check the disk and its cable: dmesg; lsblk -o +SERIAL,WWN. If it has failed: bob disk replace"
)


@dataclass(frozen=True)
class Spec:
    """An OSD as the robot describes it. `worked`: it has been up, so its disk holds data."""

    id: int
    uuid: str
    disk: str
    size: int = 0
    identity: str = ""
    worked: bool = True
    db: Mapping[str, Any] | None = None


class LocalOsd:
    """An OSD on this host. Every method can be rerun after an interruption."""

    def __init__(self, work: Work, spec: Spec) -> None:
        self._work = work
        self._spec = spec
        self._units = Units(work.machine, work.deadline)
        self._devices = Devices(work.machine.path("/"))
        self._number = str(int(spec.id))
        self._unit = f"ceph-osd@{self._number}"
        self.directory = daemons.directory_of(work, "osd", self._number)
        self._block = self.directory / "block"
        self._db = DbPartition(work, spec.uuid, spec.db) if spec.db else None

    def start(self, key: str) -> bool:
        """Start the OSD. Return False if its disk is present but blank, so its data is lost."""
        if self._belongs_to_another():  # Ceph reuses the id of a purged OSD
            daemons.remove(self._work, self._units, "osd", self._number)
        if not self._units.active(self._unit) and not self.prepare(key):
            self.stop()
            return False
        self._units.bring_up(self._unit, wait=False)
        return True

    def prepare(self, key: str) -> bool:
        """Prepare the OSD's directory for startup. The return value is as for `start`."""
        try:
            prepared = self._prepare_file(key) if is_file(self._spec.disk) else self._prepare(key)
        except (Refused, OSError) as error:
            raise Temporary(f"{self._spec.disk}: {error}; left untouched", cure=CHECK) from error
        return prepared

    def stop(self) -> None:
        """Stop and disable the OSD, keeping its disk and directory."""
        if not self._belongs_to_another():
            self._units.stop(self._unit, disable=True)

    def remove(self) -> None:
        """Stop the OSD and delete its directory and DB partition. Its disk is left untouched."""
        if not self._belongs_to_another():
            daemons.remove(self._work, self._units, "osd", self._number)
        if self._db:
            with suppress(Refused, OSError):  # the SSD has failed
                self._db.release()

    def erase(self) -> str:
        """Stop the OSD and erase the disk with its label. Return an error message, or ""."""
        self.stop()
        if is_file(self._spec.disk):
            return ""
        try:
            disk = self._devices.find(self._spec.uuid, self._block)
            if disk is None:
                return "" if self._is_blank() else "no readable disk carries its label"
            self._devices.erase(Target(str(disk), self._spec.identity, osd=self._spec.uuid))
        except (Refused, OSError) as error:
            return str(error)
        return ""

    def _prepare(self, key: str) -> bool:
        spec = self._spec
        disk = self._devices.find(spec.uuid, self._block if self._block.exists() else None)
        if disk is None and not self._is_blank():
            raise self._not_ours()
        if disk is None and spec.worked:
            return False
        disk = disk or Path(spec.disk).resolve()
        daemons.make_directory(self.directory)
        if spec.worked and not (self.directory / "ready").exists():  # the host was reinstalled
            self._block.unlink(missing_ok=True)
            self._work.check_output(
                "ceph-bluestore-tool", "prime-osd-dir", "--no-mon-config",
                "--dev", str(disk), "--path", str(self.directory),
            )  # fmt: skip
            daemons.own(*self._files())
        daemons.keep_key(self.directory, f"osd.{self._number}", key)
        relink(self._block, disk)
        daemons.own(disk)
        if self._db:
            self._db.check() if spec.worked else self._db.create()
            relink(self.directory / "block.db", self._db.path)
            daemons.own(self._db.path)
        if not spec.worked:
            self._format()
        self._work.check_output("sync", *map(str, self._files()), str(self.directory))
        return True

    def _prepare_file(self, key: str) -> bool:
        spec = self._spec
        if spec.worked:
            return self._block.exists()
        daemons.keep_key(self.directory, f"osd.{self._number}", key)
        free = shutil.disk_usage(self.directory).free
        if not self._block.exists() and free < spec.size:
            raise Permanent(
                f"{spec.disk}: {self.directory} has only {free // GB} GB free",
                cure="Free some disk space, or set a smaller file size in the inventory.",
            )
        self._format(f"--bluestore-block-size={int(spec.size)}")
        return True

    def _format(self, *options: str) -> None:
        """Run `ceph-osd --mkfs`, which is idempotent and resumes an interrupted run."""
        self._work.say(f"ceph: {self._spec.disk}")
        words = ("ceph-osd", "--mkfs", "-i", self._number, "--osd-uuid", self._spec.uuid)
        daemons.as_ceph(self._work, *words, *options, *daemons.QUIET)

    def _is_blank(self) -> bool:
        """Return whether the path still names the same disk and it is blank. Raises `OSError`."""
        disk, identity = Path(self._spec.disk), self._spec.identity
        same = disk.exists() and identity in ("", self._devices.identity(disk))
        return same and self._devices.is_blank(disk)

    def _not_ours(self) -> Exception:
        spec = self._spec
        if spec.worked:
            return Temporary(f"no readable disk carries the label of osd.{spec.id}", cure=CHECK)
        return Permanent(
            f"{spec.disk} is missing or not empty; it was left untouched",
            cure=f"If nobody needs its data: bob deploy ceph --wipe {self._work.node}:{spec.disk}",
        )

    def _files(self) -> list[Path]:
        return [file for file in self.directory.iterdir() if not file.is_symlink()]

    def _belongs_to_another(self) -> bool:
        file = self.directory / "fsid"
        found = file.read_text(errors="replace").strip("\0\n") if file.exists() else ""
        return found not in ("", self._spec.uuid)
