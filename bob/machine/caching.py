"""Builds a cache directory once: under a lock, in a temporary location, renamed when complete."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from pathlib import Path
from typing import IO

from bob.paths import exclusive

BUILD_SECONDS = 1800.0  # how long we wait for another process that builds the same thing

Say = Callable[[str], None]


def build_once(target: Path, build: Callable[[Path, IO[str]], None], say: Say) -> Path:
    """Return `target`, first creating it with `build(temporary directory, lock)` if missing.

    Only one process builds; others wait and use its result. A failed or interrupted build leaves
    nothing behind. Subprocesses should inherit the lock (`pass_fds=[lock.fileno()]`), so that it
    stays held if one outlives a killed parent.
    """
    if target.is_dir():
        return target
    target.parent.mkdir(parents=True, exist_ok=True)
    with exclusive(
        target.parent / ".lock",
        seconds=BUILD_SECONDS,
        holder=f"another process is building {target}",
        on_wait=lambda: say("waiting for another process that is building it"),
    ) as lock:
        if target.is_dir():
            return target
        for left_behind in target.parent.glob(".building-*"):
            shutil.rmtree(left_behind)
        temporary = target.parent / f".building-{target.name}"
        temporary.mkdir(mode=0o755)
        try:
            build(temporary, lock)
            temporary.rename(target)
        finally:
            shutil.rmtree(temporary, ignore_errors=True)
    return target
