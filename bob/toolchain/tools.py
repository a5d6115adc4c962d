"""The three binaries: default versions, and where they come from without the vendor's archive."""

from __future__ import annotations

import hashlib
import platform
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from bob.errors import UsageError

MODULES = Path(__file__).parent / "modules"
BUILD_FLAGS = ("-mod=readonly", "-trimpath", "-ldflags", "-s -w")

# Maps the architecture names of Python and the kernel to those of Go and the vendor.
ARCHITECTURES = {"x86_64": "amd64", "amd64": "amd64", "aarch64": "arm64", "arm64": "arm64"}
OS = "linux"  # the programs are for the hosts, which run Debian


@dataclass(frozen=True)
class GoModule:
    """The one version of a tool that is built from source. `package` holds its main function."""

    package: str
    version: str

    @property
    def directory(self) -> Path:
        """The directory with the `go.mod` and `go.sum` that pin every source file."""
        return MODULES / self.package.rpartition("/")[2]

    @property
    def recipe(self) -> str:
        """A hash of the build inputs, as 16 hex digits.

        The Go compiler's version is left out on purpose: upgrading Go must not cost the operator an
        eight-minute rebuild of a binary that behaves the same.
        """
        digest = hashlib.sha256()
        for file in ("go.mod", "go.sum"):
            digest.update((self.directory / file).read_bytes())
        digest.update(repr((self.package, BUILD_FLAGS)).encode())
        return digest.hexdigest()[:16]


@dataclass(frozen=True)
class CondaPackage:
    """One build of a tool on conda-forge. `sha256` is of the binary inside."""

    version: str
    architecture: str
    build: str
    sha256: str


@dataclass(frozen=True)
class ToolSpec:
    """One binary. `version` is the default for real hosts."""

    name: str
    version: str
    version_argument: str
    module: GoModule | None = None
    conda: CondaPackage | None = None


# Nomad's Go module and two modules that Consul needs from 1.15 on are not open source, so Bob
# builds neither. Consul 1.14.11 gets no security fixes any more: it is for sandboxes and tests.
SANDBOX_CONSUL = "1.14.11"
_NOMAD_SHA256 = "20f25c8fdc36ef53bd761536f77bac71257897ac2c477c7729055032a4ca5764"

TOOLS = {
    spec.name: spec
    for spec in (
        ToolSpec(
            "consul",
            "1.22.3",
            "version",
            module=GoModule("github.com/hashicorp/consul", SANDBOX_CONSUL),
        ),
        ToolSpec(
            "nomad",
            "1.11.3",
            "version",
            conda=CondaPackage("1.11.3", "amd64", "h7c397b8_0", _NOMAD_SHA256),
        ),
        ToolSpec(
            "consul-template",
            "0.42.1",
            "-version",
            module=GoModule("github.com/hashicorp/consul-template", "0.42.1"),
        ),
    )
}


def spec_of(name: str) -> ToolSpec:
    """Return the spec of the tool called `name`. Raises `UsageError` if it is unknown."""
    try:
        return TOOLS[name]
    except KeyError:
        raise UsageError(
            f"there is no tool named {name!r}", cure=f"Use one of: {', '.join(TOOLS)}."
        ) from None


@cache
def architecture() -> str:
    """Return this machine's CPU architecture as Go and the vendor name it: amd64 or arm64."""
    if platform.system() != "Linux":
        raise UsageError(
            f"the hosts' binaries cannot be built or tested on {platform.system()}",
            cure="Run this command on Linux, for example in a VM.",
        )
    machine = platform.machine().lower()
    if machine not in ARCHITECTURES:
        raise UsageError(
            f"there are no binaries for the architecture {machine!r}",
            cure="Run Bob on an x86-64 or ARM-64 machine, or give your own binaries with --path.",
        )
    return ARCHITECTURES[machine]
