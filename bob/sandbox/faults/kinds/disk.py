"""A full disk under one of a host's directories."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Annotated, ClassVar

import typer
from pydantic import field_validator

from bob.errors import BobError, UsageError
from bob.sandbox.faults import processes
from bob.sandbox.faults.base import Fault
from bob.sandbox.layout import NodeLayout
from bob.sandbox.record import Sandbox

_PATH = re.compile(r"/[A-Za-z0-9._/+@-]*[A-Za-z0-9._+@-]")  # needs no quoting in mount options
_SIZE = re.compile(r"\d+[kMG]?")
_FACTORS = {"k": 1 << 10, "M": 1 << 20, "G": 1 << 30}
_BLOCK = 4096  # tmpfs counts in pages; a size of 0 would mean no limit

# $1 id, $2 path, $3 writable bytes, $4 mount point for the size-limited tmpfs
_FILL = """\
mkdir -p "$4"
mount -t tmpfs -o "size=$(($3 + 4096)),mode=0700" "$1" "$4"
mkdir "$4/upper" "$4/work"
chown --reference="$2" "$4/upper"
chmod --reference="$2" "$4/upper"
head -c 4096 /dev/zero > "$4/ballast"
mount -t overlay -o "lowerdir=$2,upperdir=$4/upper,workdir=$4/work" "$1" "$2"
"""


class Disk(Fault):
    """Fill the disk under a directory.

    An overlay of the given size is mounted on it. Clearing the fault, or a power-off, discards the
    overlay with all changes. Open files are not affected, so restart the process under test.
    """

    kind: ClassVar[str] = "disk"

    node: Annotated[str, typer.Argument(help="Host whose disk is full.")]
    path: Annotated[str, typer.Argument(help="An absolute path in the host.")]
    size: Annotated[str, typer.Option(help="The space left: 0, 512k, 10M, 1G.")] = "0"

    @field_validator("path")
    @classmethod
    def _plain_path(cls, path: str) -> str:
        if not _PATH.fullmatch(path) or ".." in path.split("/"):
            raise ValueError("give an absolute path, not /, of letters, digits and ._/+@-")
        return path

    @field_validator("size")
    @classmethod
    def _known_size(cls, size: str) -> str:
        if not _SIZE.fullmatch(size):
            raise ValueError("give a number, optionally followed by k, M or G")
        return size

    @property
    def target(self) -> tuple[str, ...]:
        return (self.node, self.path)

    @property
    def bytes(self) -> int:
        """The free space in bytes, rounded up to whole pages."""
        wanted = int(self.size.rstrip("kMG")) * _FACTORS.get(self.size[-1], 1)
        return -(-wanted // _BLOCK) * _BLOCK

    def check(self, sandbox: Sandbox) -> None:
        """The host must be on and have that directory."""
        node = sandbox.node(self.node)
        processes.require_init(node)
        try:
            processes.execute(node, ["test", "-d", self.path])
        except BobError as error:
            raise UsageError(
                f"{self.node} has no directory {self.path}", cure="Give a directory of that host."
            ) from error

    def apply(self, sandbox: Sandbox) -> None:
        """Mount a size-limited overlay on the directory."""
        self.undo(sandbox)
        words = [self.id, self.path, str(self.bytes), self._place]
        processes.execute(sandbox.node(self.node), ["sh", "-ec", _FILL, "sh", *words])

    def undo(self, sandbox: Sandbox) -> None:
        """Unmount the overlay, even if it is in use."""
        node = sandbox.node(self.node)
        for mount in self._mounts(node):
            processes.execute(node, ["umount", "--lazy", mount])

    def over(self, sandbox: Sandbox) -> bool:
        """Return whether the overlay is gone, as after a reboot."""
        return not self._mounts(sandbox.node(self.node))

    @property
    def _place(self) -> str:
        return f"/run/bob-faults{self.path}"

    def _mounts(self, node: NodeLayout) -> list[str]:
        """List this fault's mounts in the host, newest first; empty if the host is off."""
        init = processes.init(node)
        if init is None:
            return []
        mounts = Path(f"/proc/{init.pid}/mountinfo").read_text().splitlines()
        halves = (line.split(" - ") for line in mounts)
        ours = [left.split()[4] for left, right in halves if right.split()[1] == self.id]
        return ours[::-1]
