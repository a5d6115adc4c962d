"""The root file systems that emulated hosts share read-only: built once by debootstrap."""

from __future__ import annotations

import shutil
import subprocess
from collections import deque
from collections.abc import Iterable, Iterator
from fnmatch import fnmatch
from functools import partial
from pathlib import Path
from typing import IO

from bob import paths
from bob.errors import Permanent
from bob.machine import apt
from bob.machine.caching import Say, build_once
from bob.sandbox import recipe
from bob.sandbox.recipe import Recipe

LINES_KEPT_FOR_ERRORS = 15
_STANDARD = Recipe()


def ensure(say: Say, wanted: Recipe = _STANDARD) -> Path:
    """Return the image's root directory, building it if necessary (about a minute).

    `say` receives progress lines. Raises `PreflightRefused` if there is no mirror, and `Permanent`
    if debootstrap fails.
    """
    folder = paths.cache_dir() / "image"
    return (
        build_once(folder / wanted.digest(), partial(_build, wanted=wanted, say=say), say)
        / "rootfs"
    )


def _build(folder: Path, lock: IO[str], *, wanted: Recipe, say: Say) -> None:
    root = folder / "rootfs"
    say(f"building the host image: Debian {wanted.release}, about a minute")
    _debootstrap(wanted, root, lock, say)
    say("configuring the image")
    _customise(wanted, root)


def _debootstrap(wanted: Recipe, root: Path, lock: IO[str], say: Say) -> None:
    packages = paths.cache_dir() / "image" / "debs"
    packages.mkdir(exist_ok=True)
    # The namespaces clean up debootstrap's mounts and child processes, however it exits.
    process = subprocess.Popen(
        [
            "unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc",
            "debootstrap", *([f"--variant={wanted.variant}"] if wanted.variant else []),
            f"--cache-dir={packages}", f"--include={','.join(wanted.packages)}",
            wanted.release, str(root), apt.mirror(),
        ],
        stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
        pass_fds=[lock.fileno()], env=apt.chroot_environment(),
    )  # fmt: skip
    assert process.stdout is not None  # noqa: S101 (we asked for the pipe)
    last: deque[str] = deque(maxlen=LINES_KEPT_FOR_ERRORS)
    try:
        for phase in phases(_remember(process.stdout, last)):
            say(phase)
        code = process.wait()
    finally:
        process.kill()
        process.wait()
    if code != 0:
        raise Permanent(
            f"debootstrap exited with status {code}. Its last lines:\n{''.join(last)}",
            cure=apt.UNREACHABLE_CURE,
        )


def phases(lines: Iterable[str]) -> Iterator[str]:
    """Reduce debootstrap's output to one progress line per phase."""
    words = {
        "Retrieving": "downloading packages",
        "Extracting": "extracting the base system",
        "Unpacking": "unpacking packages",
        "Configuring": "configuring packages",
    }
    current = ""
    for line in lines:
        _, _, text = line.partition("I: ")
        phase = words.get(text.split(" ", 1)[0], current)
        if phase != current:
            current = phase
            yield phase


def _remember(lines: Iterable[str], last: deque[str]) -> Iterator[str]:
    for line in lines:
        last.append(line)
        yield line


def _customise(wanted: Recipe, root: Path) -> None:
    for pattern in recipe.REMOVED:
        folder, name = (root / pattern).parent, Path(pattern).name
        for path in folder.glob("*"):  # match by name: symlinks may dangle outside the image
            if fnmatch(path.name, name):
                path.unlink()
    for link in root.glob("etc/systemd/system/**/*.service"):
        # Also remove aliases such as dbus-org.freedesktop.resolve1.service, which would start the
        # unit.
        if link.is_symlink() and link.readlink().name in wanted.disabled:
            link.unlink()
    for name, text in wanted.files.items():
        path = root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
    for name, destination in recipe.LINKS.items():
        link = root / name
        link.parent.mkdir(parents=True, exist_ok=True)
        link.unlink(missing_ok=True)
        link.symlink_to(destination)
    shutil.rmtree(root / "usr/share/doc", ignore_errors=True)
