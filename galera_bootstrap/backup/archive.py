"""The backup archive: a file or stream whose completeness any reader can verify.

line 1      bob-database/1
line 2      JSON label: what was backed up, when, and by which server
body        chunks of a 4-byte length and that many bytes, together one zlib stream
trailer     a length of 0, then JSON: the chunk count, and a SHA-256 of all preceding bytes

The trailer is written last, so a truncated archive lacks it and is rejected.
"""

from __future__ import annotations

import hashlib
import json
import zlib
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, Protocol

from sidecars.runtime.files import replacing

FORMAT = b"bob-database/1\n"
PIECE = 1 << 20
LINE_LIMIT = 64 << 10
ENDING = ".backup"


class Broken(Exception):
    """The input is not a backup, or is truncated or corrupt."""


class Source(Protocol):
    """A readable file or connection."""

    def read(self, size: int, /) -> bytes: ...


class Sink(Protocol):
    """A writable file or connection."""

    def write(self, data: bytes, /) -> object: ...


def write(label: Mapping[str, Any], content: Source, sink: Sink, whole: Callable[[], None]) -> None:
    """Write `content` as an archive. `whole` must raise if the content was incomplete."""
    digest = hashlib.sha256()
    count = 0

    def put(data: bytes) -> None:
        digest.update(data)
        sink.write(data)

    put(FORMAT)
    put(json.dumps(dict(label), sort_keys=True).encode() + b"\n")
    packer = zlib.compressobj(1)
    ended = False
    while not ended:
        raw = content.read(PIECE)
        ended = not raw
        packed = packer.compress(raw) if raw else packer.flush()
        if packed:
            put(len(packed).to_bytes(4, "big") + packed)
            count += 1
    whole()
    put(bytes(4))
    sink.write(json.dumps({"pieces": count, "sha256": digest.hexdigest()}).encode() + b"\n")


def pieces(source: Source, label: Callable[[dict[str, Any]], None]) -> Iterator[bytes]:
    """Yield the raw archive in chunks. Raises `Broken`, possibly only at the very end."""
    digest, count = hashlib.sha256(), 0
    first = _exactly(source, len(FORMAT))
    if first != FORMAT:
        raise Broken("this is not a database backup")
    second = _line(source)
    label(_json(second))
    head = first + second
    digest.update(head)
    yield head
    while True:
        length = _exactly(source, 4)
        digest.update(length)
        size = int.from_bytes(length, "big")
        if size > 2 * PIECE:
            raise Broken("the backup is damaged")
        if not size:
            break
        piece = _exactly(source, size)
        digest.update(piece)
        count += 1
        yield length + piece
    end = _line(source)
    if _json(end) != {"pieces": count, "sha256": digest.hexdigest()}:
        raise Broken("the backup is damaged: its checksum differs")
    yield length + end


def content(source: Source) -> Iterator[bytes]:
    """Yield the decompressed content. If `Broken` is raised, discard all earlier output."""
    unpacker = zlib.decompressobj()
    parts = pieces(source, lambda _: None)
    next(parts)
    for part in parts:
        if part[:4] != bytes(4):
            try:
                yield unpacker.decompress(part[4:])
            except zlib.error as error:
                raise Broken(f"the backup is damaged: {error}") from error
    yield unpacker.flush()
    if not unpacker.eof:
        raise Broken("the backup is damaged: its content is truncated")


def receive(source: Source, file: Path, room: Callable[[], None] | None = None) -> dict[str, Any]:
    """Atomically save a verified archive to `file` with mode 0600, and return its label.

    `room` is called before each chunk, and raises if the disk is getting too full.
    """
    label: dict[str, Any] = {}
    with replacing(file, 0o600) as sink:
        for piece in pieces(source, label.update):
            if room is not None:
                room()
            sink.write(piece)
    return label


def read_label(file: Path) -> dict[str, Any]:
    """Read only the label of an archive. Raises `Broken`."""
    found: dict[str, Any] = {}
    with file.open("rb") as source:
        next(pieces(source, found.update))
    return found


def send(parts: Iterable[bytes], sink: Sink) -> None:
    """Write all chunks to `sink`."""
    for part in parts:
        sink.write(part)


def _exactly(source: Source, size: int) -> bytes:
    found = b""
    while len(found) < size:
        more = source.read(size - len(found))
        if not more:
            raise Broken("the backup is truncated")
        found += more
    return found


def _line(source: Source) -> bytes:
    found = b""
    while not found.endswith(b"\n"):
        found += _exactly(source, 1)
        if len(found) > LINE_LIMIT:
            raise Broken("the backup is damaged")
    return found


def _json(line: bytes) -> dict[str, Any]:
    try:
        found = json.loads(line)
    except ValueError:
        found = None
    if not isinstance(found, dict):
        raise Broken("the backup is damaged")
    return found
