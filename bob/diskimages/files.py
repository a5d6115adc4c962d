"""Files that may be members of an archive, and the scratch directory for unpacking."""

from __future__ import annotations

import codecs
import hashlib
import os
import re
import shutil
import stat
import tempfile
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from bob import paths, units
from bob.errors import Permanent, UsageError
from bob.machine.caching import Say

CHUNK, BLOCK = 2**22, 2**16
ZEROS = bytes(BLOCK)
KEEP_FREE = 2**29
MEMBERS = 2000
ENCODING = re.compile(rb"""encoding\s*=\s*["']?([\w-]{1,40})""", re.IGNORECASE)
ENCODINGS = {"windows-949-2000": "cp949", "shift_jis": "cp932", "windows-31j": "cp932"}


def damaged(name: str, how: str) -> UsageError:
    """Return the error for a truncated or corrupt file."""
    return UsageError(f"{name} is truncated or damaged: {how}", cure="Download or export it again.")


def decoded(content: bytes) -> str:
    """Decode a descriptor by its byte order mark, else by the encoding it declares, or as UTF-8."""
    if content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return content.decode("utf-16", errors="replace")
    declared = ENCODING.search(content)
    name = declared[1].decode().lower() if declared else "utf-8"
    if not content.startswith(codecs.BOM_UTF8):
        with suppress(LookupError, ValueError):
            name = ENCODINGS.get(name, name)
            if b"a-1".decode(name) == "a-1":  # the declaration was readable as ASCII
                return content.decode(name, errors="replace")
    return content.decode("utf-8-sig", errors="replace")


@dataclass(frozen=True)
class File:
    """`size` bytes of `path`, from `offset` on. `name` is for messages and references."""

    name: str
    path: Path
    size: int
    offset: int = 0

    @classmethod
    def of(cls, path: Path) -> File:
        """Wrap a local file. Raises `UsageError` unless it is a readable regular file."""
        try:
            if not stat.S_ISREG(path.stat().st_mode):
                raise OSError(0, "not a regular file")
            with path.open("rb") as content:
                return cls(path.name, path.absolute(), content.seek(0, os.SEEK_END))
        except OSError as error:
            raise UsageError(
                f"cannot read {path}: {error.strerror}", cure="Give the path of a file."
            ) from error

    @property
    def identity(self) -> object:
        """A key that is equal for all paths that resolve to this file."""
        return self.path.resolve(), self.offset

    @property
    def suffix(self) -> str:
        """The name's extension, in lower case."""
        return PurePosixPath(self.name).suffix.lower()

    def read(self, start: int, length: int) -> bytes:
        """Read `length` bytes at `start`, or fewer at the end of the file."""
        if not 0 <= start < self.size:
            return b""
        with self.path.open("rb") as content:
            return os.pread(content.fileno(), min(length, self.size - start), self.offset + start)

    def chunks(self) -> Iterator[bytes]:
        """Yield the whole file in chunks."""
        return (self.read(start, CHUNK) for start in range(0, self.size, CHUNK))

    def digest(self, algorithm: str, say: Say) -> str:
        """Return the file's hex digest."""
        found = hashlib.new(algorithm)
        for number, chunk in enumerate(self.chunks()):
            say(units.progress(f"verifying {self.name}", number * CHUNK, self.size))
            found.update(chunk)
        return found.hexdigest()


Beside = Callable[[str], File | None]
"""Finds a file that another one refers to, by its name without a directory."""


def base_name(reference: str) -> str:
    """Strip the directories from a Unix or Windows path."""
    return reference.replace("\\", "/").rpartition("/")[2]


def referenced(by: File, reference: str, beside: Beside) -> File:
    """Return the file that `by` refers to, or raise `UsageError`.

    Directories in the reference are ignored, so an image cannot name arbitrary local files.
    """
    name = base_name(reference)
    if name.isprintable() and (found := beside(name)):
        return found
    raise UsageError(
        f"{by.name} needs the file {name!r}, which is not beside it",
        cure="Put both into one local directory, or into one archive.",
    )


def without_zeros(start: int, chunk: bytes) -> Iterator[tuple[int, memoryview]]:
    """Yield the offset and contents of each run of non-zero blocks."""
    view, begun = memoryview(chunk), 0
    for at in range(0, len(chunk), BLOCK):
        if chunk.startswith(ZEROS, at):
            if begun < at:
                yield start + begun, view[begun:at]
            begun = at + BLOCK
    if begun < len(chunk):
        yield start + begun, view[begun:]


class Workspace:
    """A scratch directory, with a `limit` on the total bytes unpacked into it."""

    def __init__(self, directory: Path, limit: int, say: Say, keep_free: int = 0) -> None:
        self.say = say
        self._keep_free = keep_free
        self._directory = directory
        self._limit = self._left = limit

    def new_directory(self) -> Path:
        """Create a subdirectory, which is deleted with the workspace."""
        return Path(tempfile.mkdtemp(dir=self._directory))

    @property
    def room(self) -> int:
        """The bytes that its disk can still take."""
        return shutil.disk_usage(self._directory).free - max(KEEP_FREE, self._keep_free)

    @contextmanager
    def part(self) -> Iterator[Workspace]:
        """Yield a workspace within this one, which is deleted after the block."""
        with tempfile.TemporaryDirectory(dir=self._directory) as directory:
            yield Workspace(Path(directory), self._limit, self.say, self._keep_free)

    def expect(self, name: str, size: int) -> None:
        """Raise `UsageError` if `size` more bytes would exceed the limit."""
        if size > self._left:
            raise UsageError(
                f"{name} unpacks to more than the limit of {self._limit / 2**30:g} GiB",
                cure="If you trust the file, raise the limit with --max-unpacked.",
            )

    def unpack(self, name: str, chunks: Iterable[bytes], size: int = 0) -> File:
        """Like `save`, but count the data against the limit."""

        def counted() -> Iterator[bytes]:
            for chunk in chunks:
                self.expect(name, len(chunk))
                self._left -= len(chunk)
                yield chunk

        self.expect(name, size)
        return self.save(name, counted(), size, "unpacking")

    def save(self, name: str, chunks: Iterable[bytes], size: int, doing: str) -> File:
        """Write a sparse file whose path is independent of `name`. `size` is 0 if unknown."""
        path, done = self.new_directory() / "file", 0
        with path.open("wb") as target:
            for chunk in chunks:
                if self.room < 0:
                    raise Permanent(
                        f"{self._directory.parent} has no room for {name}",
                        cure="Free some disk space, or set BOB_CACHE to another directory.",
                    )
                for offset, data in without_zeros(done, chunk):
                    target.seek(offset)
                    target.write(data)
                done += len(chunk)
                self.say(units.progress(f"{doing} {name}", done, size))
            target.truncate(done)
        return File(name, path, done)

    def own(self, file: File) -> File:
        """Return `file` as a standalone file, copying it out of its archive if needed."""
        return self.save(file.name, file.chunks(), file.size, "unpacking") if file.offset else file


@contextmanager
def workspace(limit: int, say: Say) -> Iterator[Workspace]:
    """Yield a temporary workspace in the cache directory, since /tmp is often small."""
    parent = paths.cache_dir() / "images"
    parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix=".import-", dir=parent) as directory:
        yield Workspace(Path(directory), limit, say)
