"""Builds the two images of a Kubernetes version: the control plane's, and the workers' disk."""

from __future__ import annotations

import shutil
import tempfile
from collections.abc import Mapping
from importlib import resources
from pathlib import Path

from bob.cloud import guest
from bob.images import building, store
from bob.images.model import Recipe
from bob.images.recipes import Recipes
from bob.machine.caching import Say
from bob.toolchain import cache, kubernetes
from bob.toolchain.children import Children
from bob.toolchain.model import Run
from bob.toolchain.progress import SILENT


class Versioned(Recipes):
    """The recipes of a directory, and `top`, which adds one version's programs to `base`."""

    def __init__(
        self, directory: str, base: str, version: str, programs: Mapping[str, str]
    ) -> None:
        self.top = f"{base}-{version.replace('.', '-')}"
        top = Recipe(
            name=self.top,
            title=f"Kubernetes {version}",
            base=base,
            packages=("base-files",),
            programs=programs,
        )
        super().__init__(
            resources.files("images") / directory, extra=(Recipes().recipe("base"), top)
        )


def _programs(version: str, mirror: str, say: Say) -> dict[str, str]:
    """Put the programs into the image cache, and return their checksums."""
    if (sums := kubernetes.pinned(version)) and all(
        store.program(e).exists() for e in sums.values()
    ):
        return sums
    say(f"downloading Kubernetes {version}")
    store.program("").mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=store.home()) as work:
        for name, file in kubernetes.fetch(
            version, Path(work), Run(SILENT, Children()), mirror
        ).items():
            sums[name] = cache.sha256_of(file)
            file.chmod(0o755)
            shutil.move(file.resolve(), store.program(sums[name]))
    return sums


def build(
    version: str, say: Say, mirror: str = "", *, fresh: bool = False
) -> tuple[Versioned, Path]:
    """Return the control plane's built recipes, and the disk. `fresh` takes the newest packages."""
    guest.check()
    sums = _programs(version, mirror.rstrip("/"), say)
    control = Versioned("k8s", "k8s", version, {e: sums[e] for e in kubernetes.CONTROL})
    worker = Versioned("disks", "k8s-worker", version, {e: sums[e] for e in kubernetes.WORKER})
    building.build(control, [control.top], fresh=fresh, say=say)
    return control, guest.build_from(worker, worker.top, say, fresh=fresh)
