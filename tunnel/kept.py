"""A manager's persistent state: a local directory, plus Consul if it has several hosts."""

from __future__ import annotations

import contextlib
import fcntl
import os
from collections.abc import Iterator
from functools import lru_cache
from pathlib import Path

from sidecars.runtime.consul import Consul, Unreachable
from sidecars.runtime.files import Owner, write_durably
from sidecars.runtime.settings import InvalidSettings, load
from tunnel.clusters import Cluster, Refused, Settings, dump, parse
from tunnel.configs import HAPROXY, KEYS, authorized_keys, haproxy

SETTINGS, CLUSTERS, LOCK = "settings.json", "clusters.json", "lock"
PREFIX, SHARED = "tunnel-end/", "clusters"  # Consul key of a multi-host manager's clusters


def clusters(folder: Path) -> dict[str, Cluster]:
    """Read the clusters from the state directory, by name."""
    with contextlib.suppress(FileNotFoundError):
        return parse((folder / CLUSTERS).read_text(encoding="utf-8"))
    return {}


def load_settings(folder: Path) -> Settings:
    """Read the manager's settings. Raises `Refused`."""
    try:
        return load(folder / SETTINGS, lambda body: Settings(**body))
    except InvalidSettings as error:
        raise Refused(str(error)) from None


def _shared(settings: Settings) -> tuple[dict[str, Cluster], int]:
    """Read the clusters from Consul, with their modify index (0 if the key does not exist).

    Raises `Unreachable`.
    """
    entry = _agent(settings).read().get(SHARED)
    return (parse(entry.value.decode()), entry.index) if entry else ({}, 0)


@lru_cache(1)  # reuse the connection
def _agent(settings: Settings) -> Consul:
    return Consul(settings.consul, lambda: settings.token, PREFIX)


@contextlib.contextmanager
def changing(folder: Path) -> Iterator[dict[str, Cluster]]:
    """Yield the clusters under a lock, then save them and regenerate the derived files.

    Multiple hosts sync through Consul in both directions. While Consul is unreachable, the last
    known state applies and any change raises `Refused`. If Consul has lost the clusters, they are
    restored from the local copy.
    """
    with (folder / LOCK).open("a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if owner := _owner(folder):
            os.fchown(lock.fileno(), *owner)
        settings, found, index = load_settings(folder), clusters(folder), -1
        before = dict(found)
        if settings.consul:
            with contextlib.suppress(Unreachable):
                before, index = _shared(settings)
                found = dict(before) if index else found
        yield found
        text = dump(found)
        if settings.consul and found != before:
            _tell(settings, text, index)
        write(folder / CLUSTERS, text)
        write(folder / KEYS, authorized_keys(folder, found))
        write(folder / HAPROXY, haproxy(folder, settings, found))


def _tell(settings: Settings, text: str, index: int) -> None:
    """Compare-and-set the clusters in Consul. Raises `Refused` on a conflict or an outage."""
    try:
        if index < 0:
            raise Unreachable("timed out")
        if _agent(settings).change(SHARED, text.encode(), index):
            return
    except Unreachable as error:
        raise Refused(
            f"the manager's Consul is not responding, so nothing can be changed: {error}"
        ) from None
    raise Refused("another host of this manager changed the clusters concurrently: try again")


def follow(folder: Path) -> None:
    """Sync the local cluster list with Consul. Raises `Unreachable` or `Refused`."""
    if _shared(load_settings(folder))[0] != clusters(folder):
        with changing(folder):
            pass


def write(file: Path, text: str) -> None:
    """Replace a file atomically, making it readable only by its directory's owner."""
    write_durably(file, text, 0o600, _owner(file.parent))


def _owner(folder: Path) -> Owner:
    """Return the owner for new files: the directory's when running as root, else None."""
    status = folder.stat()
    return (status.st_uid, status.st_gid) if os.geteuid() == 0 else None
