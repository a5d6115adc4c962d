"""Unpacks compressed files, tar and zip. An uncompressed tar, such as an OVA, is read in place."""

from __future__ import annotations

import bz2
import gzip
import io
import lzma
import re
import shutil
import stat
import tarfile
import zipfile
import zlib
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path, PurePosixPath
from typing import IO, Any

import zstandard

from bob.diskimages import formats
from bob.diskimages.files import CHUNK, MEMBERS, File, Workspace, damaged
from bob.errors import UsageError
from bob.machine.programs import attempt

HEADER_BYTES = 2**20
XZ, ZSTD, ZIP = b"\xfd7zXZ", b"\x28\xb5\x2f\xfd", b"PK\x03\x04"
SUFFIX = re.compile(r"(\.(tar|tgz|txz|xz|gz|bz2|zstd?|zip))+$", re.IGNORECASE)
ERRORS = (
    EOFError,
    lzma.LZMAError,
    zlib.error,
    zstandard.ZstdError,
    tarfile.TarError,
    zipfile.BadZipFile,
)


class _Zstd(io.RawIOBase):
    """A zstd reader that detects truncated frames, which the library's reader treats as EOF."""

    STEP = 1024  # input bytes per step, which expand to at most 32 MiB

    def __init__(self, path: Path) -> None:
        self._file = path.open("rb")
        self._frame = zstandard.ZstdDecompressor().decompressobj()
        self._ready = memoryview(b"")

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        while not self._ready:
            data = (self._frame.eof and self._frame.unused_data) or self._file.read(self.STEP)
            if self._frame.eof:
                if not data:
                    return 0
                self._frame = zstandard.ZstdDecompressor().decompressobj()
            elif not data:
                raise EOFError("it ends within a frame")
            self._ready = memoryview(self._frame.decompress(data))
        count = min(len(buffer), len(self._ready))
        buffer[:count], self._ready = self._ready[:count], self._ready[count:]
        return count

    def close(self) -> None:
        self._file.close()
        super().close()


DECOMPRESSORS: dict[bytes, Callable[[Path], Any]] = {
    XZ: lzma.open,
    b"\x1f\x8b": gzip.open,
    b"BZh": bz2.open,
    ZSTD: lambda path: io.BufferedReader(_Zstd(path)),
}


class _Member(tarfile.TarInfo):
    """A tar member with a limit on extended headers, which tarfile reads fully into memory."""

    def _proc_member(self, archive: tarfile.TarFile) -> Any:
        if not self.isreg() and self.size > HEADER_BYTES:
            raise tarfile.ReadError("it has an oversized header")
        return super()._proc_member(archive)  # type: ignore[misc]


def unpacked(file: File, work: Workspace, *, bootable: bool = True) -> list[File]:
    """Unpack an archive or compressed file; return any other file as is. Raises `UsageError`.

    With `bootable`, a compressed file that has no disk image header is rejected before unpacking.
    """
    head = file.read(0, formats.SECTOR)
    try:
        if head.startswith(ZIP):
            return list(_zip(work.own(file), work))
        if _is_tar(head):
            file = work.own(file)
            with tarfile.open(file.path, "r:", tarinfo=_Member) as archive:
                return list(_tar(file, archive, work, in_place=True))
        for magic, decompress in DECOMPRESSORS.items():
            if head.startswith(magic):
                return _compressed(work.own(file), decompress, work, bootable)
    except (*ERRORS, OSError) as error:
        if getattr(error, "errno", None):  # gzip and bz2 raise OSError without one
            raise
        raise damaged(file.name, str(error)) from error
    return [file]


def _is_tar(head: bytes) -> bool:
    return head.startswith(b"ustar", 257)


def _chunks(stream: IO[bytes]) -> Iterator[bytes]:
    return iter(partial(stream.read, CHUNK), b"")


def _compressed(
    file: File, decompress: Callable[[Path], Any], work: Workspace, bootable: bool
) -> list[File]:
    work.expect(file.name, size := _declared_size(file))
    with decompress(file.path) as stream:
        head = stream.read(formats.HEAD)
    with decompress(file.path) as stream:
        if _is_tar(head):
            with tarfile.open(fileobj=stream, mode="r|", tarinfo=_Member) as archive:
                members = list(_tar(file, archive, work, in_place=False))
            stream.read(CHUNK)  # read on so that the checksum is verified
            return members
        if bootable and not formats.by_head(head):
            raise formats.no_disk(file.name, head)
        return [work.unpack(SUFFIX.sub("", file.name), _chunks(stream), size)]


def _declared_size(file: File) -> int:
    """Return the uncompressed size that the file declares, or 0 if unknown."""
    head = file.read(0, 18)
    if head.startswith(ZSTD):
        return max(zstandard.frame_content_size(head), 0)
    if head.startswith(XZ) and shutil.which("xz"):
        listed = attempt("xz", "--robot", "--list", str(file.path), seconds=60).output
        if totals := re.search(r"^totals(?:\t\d+){3}\t(\d+)", listed, re.MULTILINE):
            return int(totals[1])
    return 0


def _member_name(archive: File, number: int, name: str, *, plain: bool) -> str:
    path = PurePosixPath(name.replace("\\", "/"))
    if path.is_absolute() or ".." in path.parts or re.match("[A-Za-z]:", name):
        fault = f"the path {name!r} leads out of the archive"
    elif not plain:
        fault = f"{name!r} is a link or a device"
    elif number >= MEMBERS:
        fault = f"it has more than {MEMBERS} members"
    else:
        return "".join(each if each.isprintable() else "?" for each in path.name)
    raise UsageError(f"{archive.name} is refused: {fault}", cure="Ask its publisher for another.")


def _tar(file: File, archive: tarfile.TarFile, work: Workspace, in_place: bool) -> Iterator[File]:
    for number, member in enumerate(archive):
        name = _member_name(file, number, member.name, plain=member.isreg() or member.isdir())
        if member.isreg() and in_place and not member.issparse():
            if member.offset_data + member.size > file.size:
                raise damaged(file.name, f"it ends within {name}")
            yield File(name, file.path, member.size, member.offset_data)
        elif content := archive.extractfile(member):
            yield work.unpack(name, _chunks(content), member.size)


def _zip(file: File, work: Workspace) -> Iterator[File]:
    with zipfile.ZipFile(file.path) as archive:
        members = archive.infolist()
        names = [
            _member_name(file, n, each.filename, plain=not stat.S_ISLNK(each.external_attr >> 16))
            for n, each in enumerate(members)
        ]
        work.expect(file.name, sum(each.file_size for each in members))
        for name, member in zip(names, members, strict=True):
            # Python unpacks the other methods without a bound on memory, or not at all.
            known = member.compress_type in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED)
            if member.flag_bits & 1 or not known:
                raise UsageError(
                    f"{file.name} is encrypted, or not compressed with Deflate",
                    cure="Unzip it first.",
                )
            if not member.is_dir():
                with archive.open(member) as content:
                    yield work.unpack(name, _chunks(content), member.file_size)
