"""Binaries from an offline bundle."""

from __future__ import annotations

from dataclasses import dataclass

from bob import paths
from bob.toolchain.model import Run, Tool, Unavailable, Wanted
from bob.toolchain.sources.given import Given


def place(name: str, version: str) -> str:
    """Return the path of a binary within a bundle."""
    return f"tools/{version}/{name}"


@dataclass(frozen=True)
class Bundled:
    """Finds a binary in the unpacked bundles."""

    name: str = "bundle"

    def find(self, wanted: Wanted, run: Run) -> Tool:
        for bundle in paths.bundles():
            if (binary := bundle / place(wanted.name, wanted.version)).is_file():
                return Given(binary.parent, self.name).find(wanted, run)
        raise Unavailable(f"no bundle has {wanted.name} {wanted.version}")
