"""Binaries an earlier run has downloaded or built."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from bob.toolchain import cache
from bob.toolchain.model import Run, Tool, Unavailable, Wanted
from bob.toolchain.tools import CondaPackage, GoModule, architecture


def release_slot(wanted: Wanted) -> Path:
    """Return the cache slot for a binary from the vendor's archive."""
    return cache.slot_of(wanted.name, wanted.version, f"release-{architecture()}")


def build_slot(wanted: Wanted, module: GoModule) -> Path:
    """Return the cache slot for a binary built from source; each recipe has its own."""
    return cache.slot_of(wanted.name, wanted.version, f"build-{architecture()}-{module.recipe}")


def conda_slot(wanted: Wanted, package: CondaPackage) -> Path:
    """Return the cache slot for a binary from conda-forge; each pin has its own."""
    key = f"conda-{architecture()}-{package.sha256[:16]}"
    return cache.slot_of(wanted.name, wanted.version, key)


@dataclass(frozen=True)
class Cached:
    """Finds a binary in the cache, and trusts it while its size and mtime match its stamp."""

    name: str = "cache"

    def find(self, wanted: Wanted, run: Run) -> Tool:
        """Return the cached binary without running it or, normally, reading it."""
        for slot, stamp in self._candidates(wanted):
            return cache.tool_of(wanted.name, slot, stamp)
        raise Unavailable(f"{wanted.name} {wanted.version} is not in the cache")

    def _candidates(self, wanted: Wanted) -> Iterator[tuple[Path, cache.Stamp]]:
        """Yield the valid slots for a tool.

        The operator's pin applies only to the vendor's archive; the other sources have their own.
        """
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
