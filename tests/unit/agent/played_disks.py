"""A host whose disks are files, and whose Ceph programs are played."""

from __future__ import annotations

import json
from pathlib import Path

from bob.agent.machine import Ran
from bob.agent.tasks import osds
from tests.unit.agent.agent_doubles import PlayedMachine, work

SIZE = 2**16
OURS, OTHER = "11111111-0000-4000-8000-000000000000", "22222222-0000-4000-8000-000000000000"
BLANK, DATA = bytes(SIZE), b"somebody's data!" * (SIZE // 16)


def labelled(osd: str) -> bytes:
    return f"bluestore block device\n{osd}\n".encode().ljust(SIZE, b"x")


class DiskHost(PlayedMachine):
    """`failing` are programs that exit with an error."""

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        self.failing: set[str] = set()
        for directory in ("/sys/block", "/dev", "/var/lib/ceph/osd"):
            self.path(directory).mkdir(parents=True)

    def plug(self, name: str, content: bytes, serial: str = "") -> Path:
        self.file(f"/sys/block/{name}/serial").write_text(serial)
        disk = self.path(f"/dev/{name}")
        disk.write_bytes(content)
        return disk

    def swap(self, one: str, other: str) -> None:
        """Two disks have each other's names after a reboot."""
        self.running.clear()
        for directory in (self.path("/dev"), self.path("/sys/block")):
            (directory / one).rename(directory / "swapping")
            (directory / other).rename(directory / one)
            (directory / "swapping").rename(directory / other)

    def directory(self, number: int = 0) -> Path:
        return self.path(f"/var/lib/ceph/osd/ceph-{number}")

    def run(self, *argv: str, timeout: float) -> Ran:
        if self.failing & set(argv):
            return Ran(127, "not found")
        if "--mkfs" in argv:
            directory = self.directory(int(argv[argv.index("-i") + 1]))
            osd = argv[argv.index("--osd-uuid") + 1]
            (directory / "block").write_bytes(labelled(osd))
            (directory / "fsid").write_text(osd)
            (directory / "ready").touch()
        if "prime-osd-dir" in argv:
            (Path(argv[-1]) / "ready").touch()
        return super().run(*argv, timeout=timeout)

    def task(self, verb: str, *specs: dict) -> dict:
        keys = json.dumps({spec["uuid"]: "key" for spec in specs}).encode()
        return osds.run(work(self, keys, **{verb: list(specs)}))


def spec(disk: Path | str, uuid: str = OURS, number: int = 0, **more: object) -> dict:
    return {"id": number, "uuid": uuid, "disk": str(disk), **more}
