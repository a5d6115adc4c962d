"""Creates, copies and removes files on another host, through its libvirt.

Nova wants SSH between hosts for resize and cold migration. Hosts already trust each other's libvirt
for live migration, so this needs no further key or port.

    transfer.py URI mkdir|rmtree|touch|rm PATH
    transfer.py URI push|pull SOURCE TARGET
"""

from __future__ import annotations

import hashlib
import signal
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, BinaryIO
from xml.sax.saxutils import escape

import libvirt

STALL_SECONDS = 120  # SIGALRM kills the program after this long without progress
POOL = "<pool type='dir'><name>{name}</name><target><path>{path}</path></target></pool>"
VOLUME = "<volume><name>{name}</name><capacity>0</capacity></volume>"


class Remote:
    """File operations on a remote host, over a libvirt connection."""

    def __init__(self, connection: Any) -> None:
        self._host = connection

    def mkdir(self, path: Path) -> None:
        """Create a directory and its parents."""
        with self._pool(path) as pool:
            pool.build()

    def rmtree(self, path: Path) -> None:
        """Remove a directory recursively."""
        with self._pool(path) as pool:
            with _started(pool):
                for volume in pool.listAllVolumes():
                    if volume.info()[0] == libvirt.VIR_STORAGE_VOL_DIR:
                        self.rmtree(path / volume.name())
                    else:
                        volume.delete()
            pool.delete()

    def touch(self, path: Path) -> None:
        """Create an empty file."""
        with self._pool(path.parent) as pool, _started(pool):
            _new_volume(pool, path.name)

    def rm(self, path: Path) -> None:
        """Remove a file."""
        with self._pool(path.parent) as pool, _started(pool):
            pool.storageVolLookupByName(path.name).delete()

    def push(self, source: Path, target: Path) -> None:
        """Upload a file as `target`, or a directory into `target`."""
        if source.is_dir():
            self.mkdir(target / source.name)
            for each in source.iterdir():
                self.push(each, target / source.name / ("" if each.is_dir() else each.name))
            return
        with source.open("rb") as file, self._pool(target.parent) as pool, _started(pool):
            stream = self._host.newStream()
            _new_volume(pool, target.name).upload(stream, 0, 0)
            stream.sendAll(_read, file)
            stream.finish()

    def pull(self, source: Path, target: Path) -> None:
        """Download a file atomically, as Nova would treat a partial one as a cached image."""
        part = target.with_name(f"{target.name}.part")
        with self._pool(source.parent) as pool, _started(pool):
            stream = self._host.newStream()
            pool.storageVolLookupByName(source.name).download(stream, 0, 0)
            with part.open("wb") as file:
                stream.recvAll(_write, file)
            stream.finish()
        part.replace(target)

    @contextmanager
    def _pool(self, directory: Path) -> Iterator[Any]:
        """Define a temporary storage pool for a directory, reusing any left by a killed run."""
        name = f"bob-{hashlib.sha256(bytes(directory)).hexdigest()[:16]}"
        known = [each for each in self._host.listAllStoragePools() if each.name() == name]
        text = POOL.format(name=name, path=escape(str(directory)))
        pool = known[0] if known else self._host.storagePoolDefineXML(text)
        try:
            if pool.isActive():
                pool.destroy()
            yield pool
        finally:
            pool.undefine()


@contextmanager
def _started(pool: Any) -> Iterator[None]:
    pool.create()
    try:
        yield
    finally:
        pool.destroy()  # stops the pool; its files stay


def _new_volume(pool: Any, name: str) -> Any:
    if name in pool.listVolumes():
        pool.storageVolLookupByName(name).delete()
    return pool.createXML(VOLUME.format(name=escape(name)))


def _read(_: Any, size: int, file: BinaryIO) -> bytes:
    signal.alarm(STALL_SECONDS)
    return file.read(size)


def _write(_: Any, data: bytes, file: BinaryIO) -> int:
    signal.alarm(STALL_SECONDS)
    return file.write(data)


def main(uri: str, action: str, *paths: str) -> None:
    """Run one action on the host at `uri`. Raises `libvirtError` or `OSError`."""
    signal.alarm(STALL_SECONDS)
    getattr(Remote(libvirt.open(uri)), action)(*map(Path, paths))


if __name__ == "__main__":
    try:
        main(*sys.argv[1:])
    except (libvirt.libvirtError, OSError) as error:
        sys.exit(str(error))
