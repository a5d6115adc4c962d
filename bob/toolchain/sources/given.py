"""Binaries from a directory that the user provides."""

from __future__ import annotations

import hashlib
import os
from dataclasses import dataclass
from pathlib import Path

from bob.errors import UsageError
from bob.toolchain import cache
from bob.toolchain.model import Run, Tool, Unavailable, Wanted
from bob.toolchain.tools import TOOLS


@dataclass(frozen=True)
class Given:
    """Finds binaries in `folder` by tool name. They are used in place, not copied."""

    folder: Path
    name: str = "path"

    def check(self) -> None:
        """Raise `UsageError` if the directory has none of the tools: the path must be wrong."""
        if not any((self.folder / name).is_file() for name in TOOLS):
            raise UsageError(
                f"{self.folder} contains none of {', '.join(TOOLS)}",
                cure="Pass the directory with the binaries to --path.",
            )

    def find(self, wanted: Wanted, run: Run) -> Tool:
        """Return the user's binary. Raises `UsageError` if it has the wrong version."""
        binary = (self.folder / wanted.name).absolute()
        if not binary.is_file():
            raise Unavailable(f"{self.folder} has no file {wanted.name}")
        if not os.access(binary, os.X_OK):
            raise UsageError(f"{binary} is not executable", cure=f"chmod +x {binary}")
        key = hashlib.sha256(str(binary).encode()).hexdigest()[:16]
        slot = cache.slot_of(wanted.name, wanted.version, f"{self.name}-{key}")
        if stamp := cache.read_stamp(slot):
            return cache.tool_of(wanted.name, slot, stamp)
        with cache.locked(wanted.name, run):
            return self._examine(binary, slot, wanted, run)

    def _examine(self, binary: Path, slot: Path, wanted: Wanted, run: Run) -> Tool:
        from bob.toolchain.verify import version_of

        run.progress.stage(wanted.name, f"checking {binary}")
        version = version_of(binary, wanted.spec, run)
        if version != wanted.version:
            raise UsageError(
                f"{binary} is version {version}, but {wanted.version} is required",
                cure=f"Put {wanted.name} {wanted.version} there, or set {version} in the "
                "inventory.",
            )
        return cache.record(wanted.name, slot, binary, version, self.name)
