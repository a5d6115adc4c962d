"""Translates an inventory's tool settings into arguments for `ensure`."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING

from bob.toolchain.model import Tool, Toolchain
from bob.toolchain.progress import SILENT, Progress
from bob.toolchain.resolve import ensure, sandbox_versions, status
from bob.toolchain.tools import TOOLS

if TYPE_CHECKING:
    from inventory import Cluster


@dataclass(frozen=True)
class ToolOptions:
    """Versions and archive checksums by tool name, a directory of binaries, and a mirror."""

    versions: Mapping[str, str] = field(default_factory=dict)
    sha256: Mapping[str, str] = field(default_factory=dict)
    path: Path | None = None
    mirror: str | None = None

    def ensure(self, progress: Progress = SILENT) -> Toolchain:
        """Provide all three tools with these options; see `bob.toolchain.ensure`."""
        return ensure(
            versions=self.versions,
            sha256=self.sha256,
            path=self.path,
            mirror=self.mirror,
            progress=progress,
        )

    def for_sandbox(self, progress: Progress = SILENT) -> ToolOptions:
        """Return options with the sandbox's Consul, unless the user chose a version or binary."""
        own = self.path is not None and (self.path / "consul").is_file()
        if own or self.wanted_version("consul") != TOOLS["consul"].version:
            return self
        return replace(self, versions={**self.versions, **sandbox_versions(self.mirror, progress)})

    def status(self) -> dict[str, Tool | None]:
        """Return the tools that are available locally; see `bob.toolchain.status`."""
        return status(versions=self.versions, sha256=self.sha256, path=self.path)

    def wanted_version(self, name: str) -> str:
        """Return the chosen version of a tool, or Bob's default."""
        return self.versions.get(name, TOOLS[name].version)


def options_of(
    cluster: Cluster | None, *, path: Path | None = None, mirror: str | None = None
) -> ToolOptions:
    """Return the inventory's options, overridden by the command line's `path` and `mirror`."""
    if cluster is None:
        return ToolOptions(path=path, mirror=mirror)
    source = cluster.toolchain
    return ToolOptions(
        versions={name: getattr(cluster.versions, _key(name)) for name in TOOLS},
        sha256={_name(tool.value): str(value) for tool, value in source.sha256.items()},
        path=path or source.path,
        mirror=mirror or (None if source.mirror is None else str(source.mirror)),
    )


def _key(name: str) -> str:
    """Convert a tool name to its inventory key."""
    return name.replace("-", "_")


def _name(key: str) -> str:
    return key.replace("_", "-")
