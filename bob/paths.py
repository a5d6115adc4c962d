"""Bob's local directories, and helpers for file locks and atomic, owner-only files.

Each directory on the workstation can be moved with an environment variable:

BOB_CACHE    binaries, archives, host images: safe to delete    ~/.cache/bob
BOB_STATE    per-cluster secrets, records, logs: never delete   ~/.local/state/bob
BOB_SANDBOX  disks and runtime files of emulated hosts          /var/lib/bob-sandbox
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import stat
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import IO

from bob.errors import BobError, DeadlinePassed, ScopeHeld, UsageError
from bob.waiting import wait_for

FOLDER_MODE = 0o700
LOCK_SECONDS = 60.0  # generating all keys of a large cluster takes a few seconds


def cache_dir() -> Path:
    """Return the directory for files that can be downloaded or built again."""
    return _place("BOB_CACHE", "XDG_CACHE_HOME", ".cache")


def bundles_dir() -> Path:
    """Return the directory that holds the unpacked offline bundles."""
    return cache_dir() / "bundles"


def bundles() -> list[Path]:
    """List the unpacked offline bundles, the newest first. Their names begin with their date."""
    return sorted(bundles_dir().glob("[0-9]*"), reverse=True)


def state_dir() -> Path:
    """Return the directory for irreplaceable state: secrets, operation records and logs."""
    return _place("BOB_STATE", "XDG_STATE_HOME", ".local/state")


def own_folders() -> tuple[Path, ...]:
    """Return the current user's state and cache directories, if they exist."""
    try:
        return tuple(folder for folder in (state_dir(), cache_dir()) if folder.exists())
    except UsageError:
        return ()


def cluster_dir(cluster: str) -> Path:
    """Return a cluster's state directory."""
    return state_dir() / "clusters" / cluster


def sandbox_dir() -> Path:
    """Return the directory that holds one subdirectory per sandbox."""
    return Path(os.environ.get("BOB_SANDBOX", "/var/lib/bob-sandbox"))


def _place(variable: str, xdg: str, default: str) -> Path:
    if own := os.environ.get(variable):
        return Path(own)
    if base := os.environ.get(xdg):
        return Path(base) / "bob"
    try:
        return Path.home() / default / "bob"
    except RuntimeError:  # no HOME and no passwd entry, typically in a container
        raise UsageError(
            f"user {os.getuid()} has no home directory",
            cure=f"Choose a writable directory: export {variable}=/path",
        ) from None


@contextlib.contextmanager
def exclusive(
    path: Path,
    *,
    seconds: float = 60.0,
    holder: str = "another command holds it",
    cure: str = "Wait for it to finish, then try again.",
    error: type[BobError] = ScopeHeld,
    on_wait: Callable[[], None] | None = None,
    on_try: Callable[[], None] | None = None,
) -> Iterator[IO[str]]:
    """Hold an exclusive lock on `path`, creating the file if needed.

    Yields the open file, so that child processes can inherit the lock. The lock is released when
    the last process with the file open exits, for whatever reason. The holder may delete the file
    or its directory.

    `on_wait` is called if the lock is taken, and `on_try`, which may raise, before each retry.
    Raises `error` with the message `holder` and with `cure` if the lock is not free within
    `seconds`.
    """

    def retry() -> bool:
        if on_try:
            on_try()
        return _try(lock)

    while True:
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        with path.open("w") as lock:
            if not _try(lock):
                if on_wait:
                    on_wait()
                try:
                    wait_for(retry, what="the lock", deadline=seconds, interval=0.05)
                except DeadlinePassed:
                    raise error(holder, cure=cure) from None
            if _is_still(path, lock):
                yield lock
                return
            # The previous holder deleted the file, so we locked a stale inode. Retry.


def _try(lock: IO[str]) -> bool:
    with contextlib.suppress(BlockingIOError):
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        return True
    return False


def _is_still(path: Path, lock: IO[str]) -> bool:
    with contextlib.suppress(FileNotFoundError):
        return path.stat().st_ino == os.fstat(lock.fileno()).st_ino
    return False


class Exposed(BobError):
    """A file with secrets can be read by others."""


def private_folder(path: Path) -> Path:
    """Create an owner-only directory and return it. Missing parents get the default mode."""
    path.mkdir(mode=FOLDER_MODE, parents=True, exist_ok=True)
    path.chmod(FOLDER_MODE)
    return path


@contextlib.contextmanager
def locked(folder: Path) -> Iterator[None]:
    """Hold the lock of a private directory. Raises `DeadlinePassed` on timeout."""
    with exclusive(
        private_folder(folder) / ".lock",
        seconds=LOCK_SECONDS,
        holder=f"another process has held {folder} for {LOCK_SECONDS:.0f} s",
        cure="Stop the other bob process that is working on this cluster, then try again.",
        error=DeadlinePassed,
    ):
        yield


def read_private(path: Path) -> bytes | None:
    """Return the file's content, or None if missing. Raises `Exposed` if others have access."""
    try:
        with path.open("rb") as handle:
            mode = stat.S_IMODE(os.fstat(handle.fileno()).st_mode)
            if mode & 0o077:
                raise Exposed(
                    f"{path} holds secrets but is readable by others (mode {mode:04o})",
                    cure=f"find out who could read it, then: chmod 600 {path}",
                )
            return handle.read()
    except FileNotFoundError:
        return None


def write_private(path: Path, content: bytes, *, durable: bool = True) -> None:
    """Atomically replace an owner-only file: readers see either the old or the new content.

    This also holds after a crash. `durable` adds an fsync; without it a power loss may leave an
    empty file.
    """
    import tempfile  # lazy: read-only commands do not need it

    private_folder(path.parent)
    descriptor, name = tempfile.mkstemp(dir=path.parent, prefix=f".{path.name}.")  # mode 0600
    try:
        with os.fdopen(descriptor, "wb") as handle:
            handle.write(content)
            if durable:
                handle.flush()
                os.fsync(handle.fileno())
        Path(name).replace(path)
    except BaseException:
        Path(name).unlink(missing_ok=True)
        raise
