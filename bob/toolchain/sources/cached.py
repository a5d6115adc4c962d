"""Binaries an earlier run has downloaded or built."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from bob.toolchain import cache
from bob.toolchain.model import Run, Tool, Unavailable, Wanted
from bob.toolchain.tools import CondaPackage, GoModule, architecture


def release_slot(wanted: Wanted) -> Path:
    """Where a binary out of the vendor's archive is kept."""
    return cache.slot_of(wanted.name, wanted.version, f"release-{architecture()}")


def build_slot(wanted: Wanted, module: GoModule) -> Path:
    """Where a binary of our own build is kept: another recipe is another slot."""
    return cache.slot_of(wanted.name, wanted.version, f"build-{architecture()}-{module.recipe}")


def conda_slot(wanted: Wanted, package: CondaPackage) -> Path:
    """Where a binary from conda-forge is kept: another pin is another slot."""
    key = f"conda-{architecture()}-{package.sha256[:16]}"
    return cache.slot_of(wanted.name, wanted.version, key)


@dataclass(frozen=True)
class Cached:
    """The cache. A binary is trusted while its size and time are those recorded with it."""

    name: str = "cache"

    def find(self, wanted: Wanted, run: Run) -> Tool:
        """The cached binary; nothing is run or read for it."""
        for slot, stamp in self._candidates(wanted):
            return cache.tool_of(wanted.name, slot, stamp)
        raise Unavailable(f"{wanted.name} {wanted.version} is not in the cache")

    def _candidates(self, wanted: Wanted) -> Iterator[tuple[Path, cache.Stamp]]:
        """A pin speaks of the vendor's archive only: the other sources have pins of their own."""
        slot = release_slot(wanted)
        stamp = cache.read_stamp(slot)
        if stamp and wanted.archive_sha256 in (None, stamp.origin):
            yield slot, stamp
        module, package = wanted.spec.module, wanted.spec.conda
        slots = [build_slot(wanted, module)] if module else []
        slots += [conda_slot(wanted, package)] if package else []
        for slot in slots:
            if stamp := cache.read_stamp(slot):
                yield slot, stamp
