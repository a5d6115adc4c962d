"""Debian's Python, for what runs on hosts or was locked for it. Tests may run on a newer one."""

from __future__ import annotations

import hashlib
import platform
import subprocess
import sys
from functools import cache
from pathlib import Path
from typing import IO

from bob import paths
from bob.machine.caching import build_once
from bob.machine.programs import run
from bob.provision.host_report import PYTHON_VERSION

PYTHON = "/usr/bin/python3"


@cache
def version() -> str:
    """Return its version, such as 3.11."""
    return subprocess.check_output([PYTHON, "-c", PYTHON_VERSION], text=True, timeout=60).strip()


def libraries(lock_file: Path) -> Path:
    """Install a lock file's libraries for it into the cache, and return their directory."""

    def install(folder: Path, lock: IO[str]) -> None:
        run(
            sys.executable, "-m", "pip", "--python", PYTHON, "install", "--quiet", "--no-input",
            "--no-deps", "--only-binary=:all:", "--require-hashes", "--requirement", str(lock_file),
            "--target", str(folder), keep_open=[lock.fileno()],
        )  # fmt: skip

    text = f"{version()} {platform.machine()} {lock_file.read_text()}"
    key = hashlib.sha256(text.encode()).hexdigest()[:16]
    return build_once(paths.cache_dir() / "libraries" / key, install, print)
