"""Collects a bundle's content on a machine with internet access, and writes its archive."""

from __future__ import annotations

import os
import platform
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from tempfile import TemporaryDirectory

from bob import paths
from bob.cloud import guest
from bob.errors import Permanent, UsageError
from bob.images import building, store
from bob.images.recipes import Recipes
from bob.machine.caching import Say
from bob.machine.debian import Debian
from bob.offline import archive, debs
from bob.offline.archive import Manifest
from bob.provision.host import repository
from bob.toolchain.bundle import content
from bob.toolchain.cache import sha256_of
from bob.toolchain.model import Toolchain
from bob.toolchain.sources import bundled


@dataclass(frozen=True)
class Request:
    """What goes into a bundle. With `fresh`, cached images are rebuilt from current packages."""

    debian: tuple[Debian, ...]
    packages: tuple[str, ...]
    images: tuple[str, ...]
    fresh: bool = False


def check(file: Path) -> None:
    """Raise a `BobError` unless this machine can write a bundle to this file."""
    if file.exists():
        raise UsageError(f"{file} already exists", cure="Name a new file, or add --check or --use.")
    if not file.parent.is_dir() or not os.access(file.parent, os.W_OK):
        raise UsageError(f"{file.parent} is not a writable directory", cure="Name another file.")
    guest.check()


def write(file: Path, request: Request, tools: Toolchain, say: Say) -> Manifest:
    """Write a bundle, and read it back. The file appears only when it is complete."""
    paths.bundles_dir().mkdir(parents=True, exist_ok=True)
    with TemporaryDirectory(dir=paths.bundles_dir()) as work:
        files = dict(bundled.files(tools, Path(work)))
        files.update(_downloads(request, Path(work), say))
        files.update(_images(request, say))
        say("writing the archive")
        manifest = Manifest(
            created=f"{datetime.now(UTC):%Y%m%dT%H%M%SZ}",
            machine=platform.machine(),
            debian=tuple(each.version for each in request.debian),
            release=Recipes().release.name,
            images=request.images,
            packages=request.packages,
            tools={tool.name: tool.version for tool in tools},
            files={place: sha256_of(source) for place, source in files.items()},
        )
        part = file.with_name(f".{file.name}.part")
        try:
            with part.open("wb") as sink:
                archive.write(sink, manifest, files)
                sink.flush()
                os.fsync(sink.fileno())
            archive.verify(part)
            part.rename(file)
        except OSError as error:
            raise Permanent(
                f"cannot write {file}: {error.strerror}",
                cure="Free some space, or use another disk.",
            ) from error
        finally:
            part.unlink(missing_ok=True)
    return manifest


def _downloads(request: Request, work: Path, say: Say) -> Iterator[tuple[str, Path]]:
    for release in request.debian:
        say(f"downloading packages and Python libraries for Debian {release.version}")
        with TemporaryDirectory(dir=work) as private:
            packages = debs.download(release, request.packages, Path(private))
            debs.write_repository(packages, work / repository.place(release.version))
        pinned = content.pins(content.locked())
        content.download_wheels(work, pinned, release.python, platform.machine())
    for file in sorted(work.glob("*/*/*")):
        yield file.relative_to(work).as_posix(), file


def _images(request: Request, say: Say) -> Iterator[tuple[str, Path]]:
    for layer in building.build(Recipes(), request.images, fresh=request.fresh, say=say):
        for file in (layer.archive, layer.folder / store.RECORD):
            yield file.relative_to(store.home()).as_posix(), file
    yield guest.bundled_place(), guest.build(say, fresh=request.fresh)
