"""The partition that holds an OSD's DB and WAL. It has the OSD's UUID."""

from __future__ import annotations

import json
import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from bob.agent.tasks import packages
from bob.agent.work import Work
from bob.machine.blockdev import DB_TYPE, PARTITIONS, Devices, Refused
from bob.machine.programs import run
from bob.storage.packages import PARTITIONING

SFDISK = "sfdisk", "--quiet", "--lock", "--no-reread", "--no-tell-kernel"


class DbPartition:
    """One partition. `db` has the fields of `record.Db`. Methods raise `Refused` or `OSError`."""

    def __init__(self, work: Work, osd: str, db: Mapping[str, Any]) -> None:
        self._work, self._osd, self._db, self._disk = work, osd, db, Path(db["disk"]).resolve()
        self._devices = Devices(work.machine.path("/"))
        self.path = work.machine.path(PARTITIONS) / osd

    def create(self) -> None:
        """Append it, if the SSD is blank or has only such partitions. Idempotent."""
        if self._osd not in (table := self._table()):
            entry = f"size={self._db['size'] // 1024}KiB, type={DB_TYPE}, uuid={self._osd}\n"
            run(*SFDISK, "--append" if table else "--label=gpt", str(self._disk), text=entry)
        self._settle()  # udev rereads the table, and so replaces all nodes, unless one is in use
        if not Path(node := self._table()[self._osd]).exists():
            self._work.check_output("partx", "--add", f"--nr={_number(node)}", str(self._disk))
        self._work.check_output("udevadm", "wait", "--settle", "--timeout=120", str(self.path))
        if self._devices.label(self.path) != self._osd:
            self._devices.clear(self.path)  # of a purged OSD that had this place
            self._settle()

    def _settle(self) -> None:
        self._work.check_output("udevadm", "settle")

    def check(self) -> None:
        """Raise unless it is there, with its OSD's label."""
        if not self.path.exists() or self._devices.label(self.path) != self._osd:
            raise Refused(f"its DB on {self._disk} is missing")

    def release(self) -> None:
        """Give up the place of a purged OSD. With the last one, the SSD is blank again."""
        if self._disk.exists() and (node := (table := self._table()).get(self._osd)):
            number = _number(node)
            if self.path.exists():
                self._work.check_output("partx", "--delete", f"--nr={number}", str(self._disk))
            if len(table) == 1:
                self._devices.clear(self._disk)
            else:
                run(*SFDISK, "--delete", str(self._disk), number)
            self._settle()

    def _table(self) -> dict[str, str]:
        """Return the partitions' nodes by UUID."""
        if not shutil.which("sfdisk"):
            packages.install(self._work.machine, self._work.node, PARTITIONING, self._work.deadline)
        if self._db["identity"] not in ("", self._devices.identity(self._disk)):
            raise Refused(f"{self._disk} is missing, or another disk")
        if self._devices.is_blank(self._disk):
            return {}
        listed = json.loads(run("sfdisk", "--json", str(self._disk), check=False) or "{}")
        found = listed.get("partitiontable", {}).get("partitions", [])
        if {each["type"].lower() for each in found} != {DB_TYPE}:
            raise Refused(f"{self._disk} has other data")
        return {each["uuid"].lower(): each["node"] for each in found}


def _number(node: str) -> str:
    return node[len(node.rstrip("0123456789")) :]
