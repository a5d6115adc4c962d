"""Bob's version with its commit, like 0.4.0+g1a2b3c4d.

A build takes the commit from git and stores it in the package's version. An installed Bob reads it
from the name of its dist-info directory, because importlib.metadata is slow to import.
"""

from __future__ import annotations

import re
from functools import cache
from pathlib import Path

from bob import __version__

HOME = Path(__file__).parents[1]
GIT_SECONDS = 30.0


@cache
def full() -> str:
    """Return the version, with the commit if it is known, and `.dirty` for uncommitted changes."""
    for metadata in HOME.glob(f"bob-{__version__}+*.dist-info"):
        return metadata.stem.removeprefix("bob-")
    commit = _commit() if (HOME / ".git").exists() else ""
    return f"{__version__}+g{commit}" if commit else __version__


def numbers(version: str) -> tuple[int, ...]:
    """Return a version's leading numbers, for comparison. An unknown version sorts first."""
    found = re.match(r"[0-9]+(\.[0-9]+)*", version)
    return tuple(map(int, found[0].split("."))) if found else ()


def _commit() -> str:
    import subprocess

    argv = ["git", "describe", "--always", "--exclude=*", "--abbrev=8", "--dirty=.dirty"]
    try:
        done = subprocess.run(argv, cwd=HOME, capture_output=True, text=True, timeout=GIT_SECONDS)
    except (OSError, subprocess.TimeoutExpired):
        return ""
    return done.stdout.strip()
