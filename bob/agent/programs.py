"""Packs this node's binaries on demand, for a host that joins the cluster."""

from __future__ import annotations

import hashlib
import os
import threading
from pathlib import Path

from bob.agent.machine import Machine
from bob.errors import Permanent
from bob.paths import private_folder
from bob.provision.agents import BIN_DIR
from bob.provision.install import STORE, Binary

CHUNK = 1024 * 1024
STAMP = 16  # number of checksum digits in a program's directory name


class Programs:
    """A callable that packs the binaries linked from `BIN_DIR`.

    Each archive is cached in `folder` as long as its program is in use.
    """

    def __init__(self, folder: Path, machine: Machine | None = None) -> None:
        self._folder = folder
        self._machine = machine or Machine()
        self._working = threading.Lock()

    def __call__(self) -> tuple[Binary, ...]:
        """Return every single-file program, packed. For Bob itself see `bob.toolchain.bundle`.

        Raises `Permanent` if one is corrupt. The first call takes a second per program.
        """
        with self._working:
            private_folder(self._folder)
            found = tuple(
                self._binary(link, place)
                for link in sorted(self._machine.path(BIN_DIR).iterdir())
                if (place := _in_store(link)) is not None
            )
            used = {binary.packed for binary in found}
            for old in self._folder.iterdir():
                if old not in used:
                    old.unlink()
            return found

    def _binary(self, link: Path, place: str) -> Binary:
        from bob.toolchain.cache import pack_file  # an idle agent need not load the toolchain

        stamp = Path(place).parent.name.rpartition("-")[2]
        for packed in self._folder.glob(f"{link.name}-{stamp}*.deb"):
            return Binary(link.name, packed.stem.rpartition("-")[2], packed)
        program = self._machine.path(place)
        sha256 = _sum(program)
        if sha256[:STAMP] != stamp:
            raise Permanent(
                f"{program} is damaged: its checksum is {sha256}",
                cure="Run bob init again: it reinstalls the binary.",
            )
        packed = self._folder / f"{link.name}-{sha256}.deb"
        part = packed.with_suffix(".part")
        try:
            pack_file(link.name, program, part)
            with part.open("rb") as written:  # or a power loss leaves an empty archive cached
                os.fsync(written.fileno())
        except OSError as error:
            part.unlink(missing_ok=True)
            raise Permanent(
                f"cannot pack {link.name} into {self._folder}: {error.strerror}",
                cure=f"Free some disk space on the leader: df -h {self._folder}",
            ) from error
        part.replace(packed)
        return Binary(link.name, sha256, packed)


def _in_store(link: Path) -> str | None:
    """Return the link's target if it is a single-file program; None for Bob and for scripts."""
    if not link.is_symlink():
        return None
    place = link.readlink()
    single = place.is_relative_to(STORE) and place.parent.name.startswith(f"{link.name}-")
    return str(place) if single else None


def _sum(file: Path) -> str:
    digest = hashlib.sha256()
    with file.open("rb") as source:
        while chunk := source.read(CHUNK):
            digest.update(chunk)
    return digest.hexdigest()
