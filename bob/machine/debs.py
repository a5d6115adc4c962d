"""Unpacks Debian packages into a cache directory instead of installing them.

Installing could start a service on the operator's machine, and would tie the package to that
machine's release.
"""

from __future__ import annotations

import shutil
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import IO

from bob.machine import apt
from bob.machine.programs import run


def fetch(
    folder: Path,
    sources: str,
    packages: Sequence[str],
    lock: IO[str],
    verify: Callable[[Path], object] = lambda package: None,
) -> None:
    """Download packages ("name" or "name=version") and unpack them into `folder`.

    `sources` is the text of a sources.list. apt inherits `lock`. `verify` is called on each package
    before unpacking and raises to reject it. Raises `Permanent` if apt fails.
    """
    private = folder / "apt"
    options = apt.private(private, sources)
    ask = partial(run, cwd=private, keep_open=[lock.fileno()], cure=apt.UNREACHABLE_CURE)
    ask("apt-get", *options, "update")
    ask("apt-get", *options, "download", *packages)
    for package in sorted(private.glob("*.deb")):
        verify(package)
        run("dpkg-deb", "-x", str(package), str(folder))
    shutil.rmtree(private)
