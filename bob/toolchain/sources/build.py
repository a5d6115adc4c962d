"""Builds a tool from the Go module registry, pinned exactly by our `go.mod` and `go.sum`.

Each tool has its own module, because a shared one would mix their dependency versions. The user
chooses the registry (GOPROXY) and the location of Go's caches; every source file is checked against
`go.sum`. Never run `go mod tidy` on these modules: it may upgrade dependencies.
"""

from __future__ import annotations

import os
import shutil
from dataclasses import dataclass
from pathlib import Path

from bob.toolchain import cache, golang
from bob.toolchain.children import ChildFailed
from bob.toolchain.model import Run, Tool, Unavailable, Wanted
from bob.toolchain.sources.cached import build_slot
from bob.toolchain.tools import BUILD_FLAGS, OS, SANDBOX_CONSUL, GoModule, architecture
from bob.toolchain.verify import version_of

BUILD_SECONDS = 3600.0
SANDBOX_ONLY = (
    f"Consul {SANDBOX_CONSUL} gets no security fixes and is meant for sandboxes (`bob toolchain "
    f"ensure --sandbox`); an inventory asks for it with `versions: {{consul: {SANDBOX_CONSUL}}}`."
)


@dataclass(frozen=True)
class Build:
    """Compiles a tool from source, in the one version whose modules are pinned here."""

    name: str = "build"

    def find(self, wanted: Wanted, run: Run) -> Tool:
        """Build the tool, check its version and cache it. The caller holds the tool's lock."""
        module = wanted.spec.module
        if module is None:
            raise Unavailable("")
        if wanted.version != module.version:
            raise Unavailable(
                f"only {wanted.name} {module.version} can be built from source",
                cure=SANDBOX_ONLY if module.version == SANDBOX_CONSUL else "",
            )
        go = golang.find(golang.required_by(module.directory / "go.mod"), run, wanted.name)
        with cache.workspace(wanted.name) as work:
            binary = work / wanted.name
            self._compile(go, module, binary, run)
            version = version_of(binary, wanted.spec, run)
            if version != wanted.version:
                raise Unavailable(
                    f"the build of {wanted.name} {wanted.version} reports the version {version}"
                )
            slot = build_slot(wanted, module)
            return cache.install(wanted.name, slot, binary, version, self.name, f"go {go.shown}")

    def _compile(self, go: golang.Go, source: GoModule, binary: Path, run: Run) -> None:
        run.progress.stage(binary.name, "building from Go modules (the first time takes minutes)")
        module, scratch = binary.parent / "module", binary.parent / "scratch"
        module.mkdir()
        scratch.mkdir()
        for file in ("go.mod", "go.sum"):
            shutil.copyfile(source.directory / file, module / file)
        packages = 0

        def count(line: str) -> None:
            nonlocal packages
            if not line.startswith("go: "):
                packages += 1
                run.progress.advance(binary.name, packages, None, "packages")

        command: list[str | Path] = [
            go.program, "build", "-v", *BUILD_FLAGS, "-o", binary, source.package
        ]  # fmt: skip
        environment = build_environment(scratch)
        try:
            run.children.run(
                command, seconds=BUILD_SECONDS, cwd=module, env=environment, on_line=count
            )
        except ChildFailed as error:
            raise Unavailable(
                f"the build failed: {error.message}",
                cure="Check that the Go module registry (`go env GOPROXY`) can be reached and "
                "that the disk has 4 GB free for Go's caches.",
            ) from error


def build_environment(scratch: Path) -> dict[str, str]:
    """Return the user's environment, overriding the settings that would affect the build."""
    environment = {key: value for key, value in os.environ.items() if key != "GOROOT"}
    environment.setdefault("HOME", str(scratch))  # nothing is kept there
    return environment | {
        "CGO_ENABLED": "0",
        "GOARCH": architecture(),
        "GOFLAGS": "-buildvcs=false",
        "GOOS": OS,
        "GOTMPDIR": str(scratch),  # so that a killed build leaves nothing outside the workspace
        "GOTOOLCHAIN": "local",
        "GOWORK": "off",
    }
