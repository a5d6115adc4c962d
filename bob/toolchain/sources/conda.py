"""A binary from conda-forge, fetched by the user's own conda client and checked against our pin.

A binary with another checksum is an error, not a reason to try the next source.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from bob.errors import Permanent
from bob.toolchain import cache
from bob.toolchain.children import ChildFailed
from bob.toolchain.model import Run, Tool, Unavailable, Wanted
from bob.toolchain.sources.cached import conda_slot
from bob.toolchain.tools import architecture

CLIENTS = ("micromamba", "mamba", "conda")
CHANNEL = "conda-forge"
INSTALL_SECONDS = 900.0


@dataclass(frozen=True)
class Conda:
    """Installs the pinned build into a temporary environment and takes its binary."""

    name: str = "conda"

    def find(self, wanted: Wanted, run: Run) -> Tool:
        """Fetch, verify and cache the binary. The caller holds the tool's lock."""
        package = wanted.spec.conda
        if package is None:
            raise Unavailable("")
        if (wanted.version, architecture()) != (package.version, package.architecture):
            raise Unavailable(
                f"only {wanted.name} {package.version} for {package.architecture} is available "
                f"from {CHANNEL}"
            )
        with cache.workspace(wanted.name) as work:
            spec = f"{wanted.name}={package.version}={package.build}"
            binary = _fetch(wanted.name, spec, work, run)
            if (actual := cache.sha256_of(binary)) != package.sha256:
                raise Permanent(
                    f"{spec} from {CHANNEL} was not installed: its binary has the SHA-256 "
                    f"{actual}, expected {package.sha256}",
                    cure="Check which mirror your conda client uses for conda-forge.",
                )
            slot = conda_slot(wanted, package)
            return cache.install(wanted.name, slot, binary, wanted.version, self.name, spec)


def _fetch(name: str, spec: str, work: Path, run: Run) -> Path:
    """Install the package with a conda client, and return a copy of its binary in `work`."""
    if not (installed := install(name, [spec], work, run) / name).is_file():
        raise Unavailable(f"{spec} from {CHANNEL} has no bin/{name}")
    return Path(shutil.copyfile(installed, work / name))


def install(name: str, specs: Sequence[str], work: Path, run: Run) -> Path:
    """Install packages below `work`, and return their `bin`. Raises `Unavailable`."""
    client = next(filter(None, map(shutil.which, CLIENTS)), None)
    if client is None:
        raise Unavailable(
            f"{CHANNEL} has it, but none of {', '.join(CLIENTS)} is on PATH",
            cure="Or install micromamba.",
        )
    run.progress.stage(name, f"fetching {', '.join(specs)} from {CHANNEL}")
    prefix = work / "environment"
    command: list[str | Path] = [
        client, "create", "--yes", "--quiet", "--no-deps", "--prefix", prefix,
        "--override-channels", "--channel", CHANNEL, *specs,
    ]  # fmt: skip
    own = {"CONDA_PKGS_DIRS": str(work / "packages")}  # nothing stays in the user's package cache
    try:
        run.children.run(command, seconds=INSTALL_SECONDS, env=os.environ | own)
    except ChildFailed as error:
        raise Unavailable(f"the download from {CHANNEL} failed: {error.message}") from error
    return prefix / "bin"
