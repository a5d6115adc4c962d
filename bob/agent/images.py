"""Images of services that nothing runs any more are removed from this host.

Each version of a service leaves one, on the disk of the databases. Only images of Bob's recipes
that came from a registry are removed: hosts can pull them again. The latest of each recipe stays,
so that a service can start here while no registry answers.
"""

from __future__ import annotations

import json
import re
import time
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

from bob import logs
from bob.agent.machine import Machine
from bob.daemon.parts import Works, repeated
from bob.errors import BobError
from bob.paths import write_private

LOOK_SECONDS = 6 * 3600.0
IDLE_SECONDS = 14 * 86400.0  # a version that was taken back may be wanted again
SECONDS = 15.0
AT_ONCE = 4  # removed in one look
FROM_RECIPE = re.compile(r"[^/]+/bob/[^/]+")  # in any registry: see `bob images push`
FORMAT = "{{.ID}} {{.Repository}} {{.Tag}} {{.Digest}}"
NONE = "<none>"


class Image(NamedTuple):
    """`name` is what docker removes it by."""

    ident: str
    repository: str
    name: str


class ImageUsage(NamedTuple):
    """When an image was seen first, and since when no container has it (Unix time)."""

    first: float
    idle: float


def works(machine: Machine, file: Path) -> Works:
    """The part of the daemon that does it; `file` remembers what was seen."""
    return repeated("images", partial(look, machine, file), LOOK_SECONDS, expected=(BobError,))


def look(machine: Machine, file: Path, clock: Callable[[], float] = time.time) -> Sequence[str]:
    """Remove what is old; the names. Raises `BobError` when docker does not answer."""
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
    write_private(file, json.dumps(seen).encode())
    removed = [image.name for image in old(images, seen, clock())][:AT_ONCE]
    for name in removed:
        # Without force: docker refuses when a container has begun to use it.
        ended = machine.run("docker", "image", "rm", name, timeout=SECONDS)
        logs.get().info("image removed", image=name, code=ended.code)
    return removed


def remember(
    images: Sequence[Image], used: frozenset[str], before: Mapping[str, ImageUsage], now: float
) -> dict[str, ImageUsage]:
    """What is known of each image after a look. Pure."""
    found = {}
    for image in images:
        known = before.get(image.ident, ImageUsage(now, now))
        found[image.ident] = ImageUsage(known.first, now if image.ident in used else known.idle)
    return found


def old(images: Sequence[Image], seen: Mapping[str, ImageUsage], now: float) -> list[Image]:
    """Those that nothing has run for long, but for the latest of each repository. Pure."""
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
