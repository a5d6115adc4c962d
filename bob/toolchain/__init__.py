"""Finds, downloads or builds consul, nomad and consul-template.

Usage:
    tools = ensure(["consul", "nomad"])  # cached: reads two small files, stats two binaries
    tools.consul.path, tools.consul.sha256, packed(tools.consul)

Sources are tried in this order: a directory given by the user, the cache, the vendor's release
archive, conda-forge, a build from the Go module registry. See `bob.toolchain.resolve`.
"""

from __future__ import annotations

from bob.toolchain.cache import packed
from bob.toolchain.model import Tool, Toolchain, Unavailable
from bob.toolchain.progress import Progress
from bob.toolchain.resolve import ensure, ensure_for_sandbox, sandbox_versions, status

__all__ = [
    "Progress",
    "Tool",
    "Toolchain",
    "Unavailable",
    "ensure",
    "ensure_for_sandbox",
    "packed",
    "sandbox_versions",
    "status",
]
