"""Binaries from an offline bundle."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from bob import paths
from bob.toolchain import cache
from bob.toolchain.model import Run, Tool, Unavailable, Wanted
from bob.toolchain.sources.given import Given
from bob.toolchain.sources.release import Release

ORIGIN = ".origin"  # beside a binary from the vendor: the SHA-256 of its archive


def place(name: str, version: str) -> str:
    """Return the path of a binary within a bundle."""
    return f"tools/{version}/{name}"


def files(tools: Iterable[Tool], work: Path) -> Iterator[tuple[str, Path]]:
    """Yield the tools' files by their path within a bundle. Some are written to `work`."""
    for tool in tools:
        yield place(tool.name, tool.version), tool.path
        origin = tool.path.with_suffix(ORIGIN)
        if tool.source == Release.name and (stamp := cache.read_stamp(tool.slot)):
            (origin := work / origin.name).write_text(stamp.origin)
        if origin.is_file():
            yield place(tool.name, tool.version) + ORIGIN, origin


@dataclass(frozen=True)
class Bundled:
    """Finds a binary in the unpacked bundles. A checksum pin applies only to vendor binaries."""

    name: str = "bundle"

    def find(self, wanted: Wanted, run: Run) -> Tool:
        for bundle in paths.bundles():
            binary = bundle / place(wanted.name, wanted.version)
            origin = binary.with_suffix(ORIGIN)
            if origin.is_file() and wanted.archive_sha256 not in (None, origin.read_text()):
                run.progress.stage(wanted.name, "the bundled binary fails toolchain.sha256")
            elif binary.is_file():
                return Given(binary.parent, self.name).find(wanted, run)
        raise Unavailable(f"no bundle has {wanted.name} {wanted.version}")
