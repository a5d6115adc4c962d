"""OpenTofu from conda-forge, and the OpenStack provider built from its Go module."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

from bob.toolchain import cache, golang
from bob.toolchain.children import Children
from bob.toolchain.model import Run
from bob.toolchain.progress import Silent
from bob.toolchain.sources.build import build_environment
from bob.toolchain.tools import BUILD_FLAGS, OS, architecture

OPENTOFU, PROVIDER = "1.11.5", "3.4.0"
SOURCE = "terraform-provider-openstack/openstack"
MODULE = "github.com/terraform-provider-openstack/terraform-provider-openstack/v3"
# It covers the module's go.sum, and so every dependency.
MODULE_SUM = "h1:Ap8gvameIY5ZM7CMh7fngP/VoIyeupzKX3izoyfp9yg="
SECONDS = 1800


def tofu() -> Path:
    prefix = cache.home("opentofu") / OPENTOFU
    if not (prefix / "bin/tofu").exists():
        subprocess.run(
            ["micromamba", "create", "--yes", "--quiet", "--no-deps", "--prefix", prefix,
             "--override-channels", "--channel", "conda-forge", f"opentofu={OPENTOFU}"],
            check=True, timeout=SECONDS,
        )  # fmt: skip
    return prefix / "bin/tofu"


def plugins() -> Path:
    """The directory for `tofu init -plugin-dir`."""
    mirror = cache.home("opentofu") / "plugins"
    target = f"{OS}_{architecture()}"
    directory = mirror / "registry.opentofu.org" / SOURCE / PROVIDER / target
    binary = directory / f"terraform-provider-openstack_v{PROVIDER}"
    if not binary.exists():
        directory.mkdir(parents=True, exist_ok=True)
        _build(binary)
    return mirror


def _build(binary: Path) -> None:
    go = golang.find((1, 24, 0), Run(Silent(), Children()), "opentofu").program
    with cache.workspace("opentofu") as work:
        options = {"env": build_environment(work), "timeout": SECONDS}
        download = [go, "mod", "download", "-json", f"{MODULE}@v{PROVIDER}"]
        module = json.loads(subprocess.check_output(download, cwd=work, **options))
        assert module["Sum"] == MODULE_SUM
        build = [go, "build", *BUILD_FLAGS, "-o", work / "provider"]
        subprocess.run(build, cwd=module["Dir"], check=True, **options)
        (work / "provider").replace(binary)
