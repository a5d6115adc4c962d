"""PyPy of Debian 13, unpacked into the cache together with the libraries it needs.

Once warm it runs schedules three times as fast as CPython does.
"""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import IO

from bob import paths
from bob.machine import apt, debs
from bob.machine.caching import Say, build_once

_RELEASE = "trixie"
_PACKAGES = (
    "pypy3", "pypy3-lib", "libbz2-1.0", "libc6", "libexpat1", "libffi8", "libgcc-s1", "libtinfo6",
    "zlib1g",
)  # fmt: skip


def ensure(say: Say) -> list[str]:
    """The words that start it, fetched if missing (about ten seconds).

    Raises `Permanent` when apt fails.
    """
    target = paths.cache_dir() / "pypy" / f"{_RELEASE}-{apt.architecture()}"
    folder = build_once(target, partial(_fetch, say=say), say)
    (loader,) = folder.glob("usr/lib/*-linux-gnu/ld-linux-*.so.*")  # a libc of its own release
    return [str(loader), "--library-path", str(loader.parent), str(folder / "usr/bin/pypy3")]


def _fetch(folder: Path, lock: IO[str], *, say: Say) -> None:
    say(f"fetching PyPy of Debian {_RELEASE}")
    sources = f"deb [signed-by={apt.KEYRING}] {apt.mirror()} {_RELEASE} main\n"
    debs.fetch(folder, sources, _PACKAGES, lock)
