"""Gives a new host's Docker the image layers that this machine has built, without copying them.

The host still pulls each image, but finds its layers present. They are records in the format of
Docker's overlay2 driver, whose content is a link into a read-only mount. So all hosts share one
copy on disk and in the page cache. `docker save` and `docker push` do not work on these layers.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Sequence
from functools import partial
from pathlib import Path
from typing import IO

from bob import releases
from bob.images import store
from bob.images.recipes import Recipes
from bob.images.store import Layer
from bob.machine.caching import Say, build_once
from bob.machine.programs import run
from bob.sandbox import preload

MOUNT = Path("/var/lib/sandbox-layers")
SHA256 = "sha256:"
LINK_LENGTH = 26


def shared() -> Path:
    """Return the directory that the hosts see as `MOUNT`."""
    return preload.home() / "layers"


def ensure(say: Say) -> list[tuple[Layer, ...]]:
    """Share the layers of all built images; return each image's layers, base first.

    The files are hard-linked, because a rebuild deletes the layer that it supersedes.
    """
    images = [
        layers
        for recipes in (Recipes(release=release) for release in releases.known())
        for name in recipes.names()
        if (layers := store.built(recipes.chain(name)))
    ]
    shared().mkdir(parents=True, exist_ok=True)
    for *_, layer in images:
        build_once(shared() / _name(layer), partial(_link, layer), say)
    return images


def register(docker: Path, images: Iterable[Sequence[Layer]]) -> None:
    """Write the layers' records into the data directory of a Docker that has not run yet."""
    for layers in images:
        below: list[str] = []  # chain ids, the highest first
        for layer in layers:
            chain = _name(layer)
            if below:
                chain = hashlib.sha256(f"{SHA256}{below[0]} {SHA256}{chain}".encode()).hexdigest()
            if not (docker / "overlay2" / chain).exists():
                _register(docker, layer, chain, below)
            below.insert(0, chain)


def _register(docker: Path, layer: Layer, chain: str, below: Sequence[str]) -> None:
    record, data, packed = (
        f"image/overlay2/layerdb/sha256/{chain}",
        f"overlay2/{chain}",
        layer.packed,
    )
    digest = packed.digest.replace(":", "/")
    files = {
        f"image/overlay2/distribution/diffid-by-digest/{digest}": packed.diff_id,
        f"{record}/diff": packed.diff_id,
        f"{record}/size": str(packed.unpacked),
        f"{record}/cache-id": chain,
        f"{data}/link": chain[:LINK_LENGTH],
    }
    if below:
        files[f"{record}/parent"] = SHA256 + below[0]
        files[f"{data}/lower"] = ":".join(f"l/{each[:LINK_LENGTH]}" for each in below)
    for name, text in files.items():
        (docker / name).parent.mkdir(parents=True, exist_ok=True)
        (docker / name).write_text(text)
    (docker / data / "diff").symlink_to(MOUNT / _name(layer))
    (docker / "overlay2/l").mkdir(exist_ok=True)
    (docker / "overlay2/l" / chain[:LINK_LENGTH]).symlink_to(f"../{chain}/diff")


def _name(layer: Layer) -> str:
    return layer.packed.diff_id.removeprefix(SHA256)


def _link(layer: Layer, folder: Path, lock: IO[str]) -> None:
    run("cp", "--archive", "--link", f"{layer.diff}/.", str(folder), keep_open=[lock.fileno()])
