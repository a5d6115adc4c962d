"""Removes unused service images from this host.

Every service version leaves an image on the disk that also holds the databases. Only images built
from Bob's recipes and pulled from a registry are removed, since they can be pulled again. The
latest image of each recipe is kept, so that its service can start while no registry is reachable.
"""

from __future__ import annotations

import json
import re
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

from bob import logs
from bob.agent.machine import Machine
from bob.daemon.parts import Works, repeated
from bob.errors import BobError
from bob.paths import write_private

LOOK_SECONDS = 6 * 3600.0
IDLE_SECONDS = 14 * 86400.0  # a rolled-back version may be needed again
SECONDS = 15.0
AT_ONCE = 4  # maximum number of images removed per pass
FROM_RECIPE = re.compile(r"[^/]+/bob/[^/]+")  # in any registry: see `bob images push`
FORMAT = "{{.ID}} {{.Repository}} {{.Tag}} {{.Digest}}"
NONE = "<none>"


class Image(NamedTuple):
    """A local Docker image. `name` is the reference to pass to `docker image rm`."""

    ident: str
    repository: str
    name: str


class ImageUsage(NamedTuple):
    """When an image was first seen and when a container last used it, in Unix time."""

    first: float
    idle: float


def works(machine: Machine, file: Path) -> Works:
    """Return the worker that removes images. `file` stores their usage history."""
    return repeated("images", partial(look, machine, file), LOOK_SECONDS, expected=(BobError,))


def look(machine: Machine, file: Path, clock: Callable[[], float] = time.time) -> Sequence[str]:
    """Remove stale images and return their names. Raises `BobError` if Docker does not respond."""
    if machine.run("docker", "--version", timeout=SECONDS).code:
        return ()  # a host without docker
    images = _parse(_docker(machine, "image", "ls", "--no-trunc", "--digests", "--format", FORMAT))
    containers = _docker(machine, "ps", "--all", "--quiet", "--no-trunc").split()
    used = frozenset(
        _docker(machine, "inspect", "--format", "{{.Image}}", *containers).split()
        if containers
        else ()
    )
    seen = remember(images, used, _load(file), clock())
    with suppress(OSError):  # a full disk is when removing images helps most
        write_private(file, json.dumps(seen).encode())
    removed = [image.name for image in old(images, seen, clock())][:AT_ONCE]
    for name in removed:
        # No --force, so that Docker refuses if a container has just started using the image.
        ended = machine.run("docker", "image", "rm", name, timeout=SECONDS)
        logs.get().info("image removed", image=name, code=ended.code)
    return removed


def remember(
    images: Sequence[Image], used: frozenset[str], before: Mapping[str, ImageUsage], now: float
) -> dict[str, ImageUsage]:
    """Return the updated usage history of each image."""
    found = {}
    for image in images:
        known = before.get(image.ident, ImageUsage(now, now))
        found[image.ident] = ImageUsage(known.first, now if image.ident in used else known.idle)
    return found


def old(images: Sequence[Image], seen: Mapping[str, ImageUsage], now: float) -> list[Image]:
    """Return the images unused for `IDLE_SECONDS`, except the latest of each repository."""
    latest = {
        image.repository: image.ident for image in sorted(images, key=lambda i: seen[i.ident])
    }
    return [
        image
        for image in images
        if now - seen[image.ident].idle >= IDLE_SECONDS and latest[image.repository] != image.ident
    ]


def _parse(listed: str) -> list[Image]:
    found = []
    for ident, repository, tag, digest in (line.split() for line in listed.splitlines()):
        name = f"{repository}:{tag}" if tag != NONE else f"{repository}@{digest}"
        if FROM_RECIPE.fullmatch(repository) and digest != NONE:
            found.append(Image(ident, repository, name))
    return found


def _load(file: Path) -> dict[str, ImageUsage]:
    try:
        return {ident: ImageUsage(*times) for ident, times in json.loads(file.read_bytes()).items()}
    except FileNotFoundError:
        return {}
    except (OSError, ValueError, TypeError, AttributeError) as error:
        logs.get().warning("image usage file damaged", path=str(file), error=str(error))
        return {}


def _docker(machine: Machine, *words: str) -> str:
    return machine.check_output("docker", *words, timeout=SECONDS)
