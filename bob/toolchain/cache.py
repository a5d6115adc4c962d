"""The cache of tool binaries, and of the archives in which they are sent to hosts.

Layout:
    <cache>/toolchain/<tool>/lock                        one installer at a time
    <cache>/toolchain/<tool>/tmp-*                       scratch, deleted by the next holder
    <cache>/toolchain/<tool>/<version>/<key>/<tool>      the binary
    <cache>/toolchain/<tool>/<version>/<key>/stamp.json  marks the binary as valid
    <cache>/toolchain/<tool>/<version>/<key>/<tool>.deb  the archive

A slot (the `<key>` directory) is published by an atomic rename. `key` gives the binary's origin:
`release-<arch>`, `conda-<arch>-<pin>`, `build-<arch>-<recipe>`, or `path-<hash>` for a user's own
file, whose slot holds only the stamp.

The archive is a zstd-compressed .deb, because `dpkg-deb` is the only program on every minimal
Debian host that unpacks zstd, which measured six times faster than gzip and a fifth smaller. It is
never installed as a package; hosts extract it with `dpkg-deb -x`.
"""

from __future__ import annotations

import contextlib
import hashlib
import io
import json
import os
import shutil
import tarfile
import tempfile
from collections.abc import Iterator
from dataclasses import asdict, dataclass, replace
from functools import partial
from pathlib import Path

from bob import paths
from bob.errors import DeadlinePassed, Permanent
from bob.paths import exclusive
from bob.toolchain.model import Run, Tool

STAMP = "stamp.json"
TEMPORARY = "tmp-"
WAITING = "waiting for another run that installs it"
LOCK_WAIT = 3600.0  # seconds; a first build of consul takes about ten minutes on two slow cores
LEVEL = 3  # zstd's default; higher levels cost seconds and save two megabytes
FORMAT = tarfile.USTAR_FORMAT
CONTROL = b"Package: bob-tool\nVersion: 0\nArchitecture: all\nMaintainer: bob\nDescription: bob\n"


@dataclass(frozen=True)
class Stamp:
    """A binary's metadata at the time it was cached. Times are in nanoseconds."""

    version: str
    source: str
    path: str  # relative to the slot, so that the cache can be moved; absolute for a user's file
    sha256: str
    size: int
    mtime_ns: int
    origin: str = ""  # the release archive's checksum, the conda package, or the build's Go version


def home(name: str) -> Path:
    """Return a tool's cache directory."""
    return paths.cache_dir() / "toolchain" / name


def slot_of(name: str, version: str, key: str) -> Path:
    """Return the cache directory of one binary."""
    return home(name) / version / key


def read_stamp(slot: Path) -> Stamp | None:
    """Return a slot's stamp, or None if it is missing or does not match the binary.

    Size and mtime are compared. If only the mtime differs, as after restoring a backup, the
    checksum decides.
    """
    try:
        stamp = Stamp(**json.loads((slot / STAMP).read_text()))
        binary = slot / stamp.path
        seen = binary.stat()
    except (OSError, ValueError, TypeError):
        return None
    if seen.st_size != stamp.size or not os.access(binary, os.X_OK):
        return None
    if seen.st_mtime_ns == stamp.mtime_ns:
        return stamp
    if sha256_of(binary) != stamp.sha256:
        return None
    renewed = replace(stamp, mtime_ns=seen.st_mtime_ns)
    with contextlib.suppress(OSError):  # a read-only cache is rehashed each time
        _write_stamp(slot, renewed)
    return renewed


def tool_of(name: str, slot: Path, stamp: Stamp) -> Tool:
    """Return the `Tool` for a stamped binary."""
    path = slot / stamp.path
    return Tool(name, stamp.version, path, stamp.sha256, stamp.size, stamp.source, slot)


@contextlib.contextmanager
def locked(name: str, run: Run | None = None, wait: float = LOCK_WAIT) -> Iterator[None]:
    """Lock a tool's cache directory against other threads and processes.

    Reports to `run` if it has to wait, and raises `DeadlinePassed` after `wait` seconds. Leftovers
    of a killed installer are deleted first. A full disk or an unwritable directory, here or in the
    locked block, raises `Permanent`.
    """
    folder = home(name)
    try:
        folder.mkdir(parents=True, exist_ok=True)
        with exclusive(
            folder / "lock",
            seconds=wait,
            holder=f"another run has been installing {name} for more than {wait:.0f} s",
            cure=f"Find the lock's holder with `fuser -v {folder / 'lock'}`, then try again.",
            error=DeadlinePassed,
            on_wait=partial(run.progress.stage, name, WAITING) if run else None,
            on_try=run.children.check if run else None,
        ):
            for stale in folder.glob(f"{TEMPORARY}*"):
                shutil.rmtree(stale, ignore_errors=True)
            yield
    except OSError as error:
        raise Permanent(
            f"cannot install {name} in {folder}: {error.strerror or error}",
            cure="Free some disk space or fix the permissions, or move the cache with BOB_CACHE.",
        ) from error


@contextlib.contextmanager
def workspace(name: str) -> Iterator[Path]:
    """Yield a temporary directory on the cache's file system. The caller holds the tool's lock."""
    folder = Path(tempfile.mkdtemp(prefix=TEMPORARY, dir=home(name)))
    try:
        yield folder
    finally:
        shutil.rmtree(folder, ignore_errors=True)


def install(name: str, slot: Path, binary: Path, version: str, source: str, origin: str) -> Tool:
    """Move a verified `binary` out of a workspace into `slot`. The caller holds the tool's lock.

    `origin` as in `Stamp`.
    """
    complete = binary.parent / "slot"
    complete.mkdir()
    binary.chmod(0o755)
    binary.rename(complete / name)
    _flush(complete / name)
    _write_stamp(complete, _examine(complete, name, version, source, origin))
    return _publish(name, complete, slot)


def record(name: str, slot: Path, binary: Path, version: str, source: str) -> Tool:
    """Stamp a `binary` that stays where it is. The caller holds the tool's lock."""
    with workspace(name) as work:
        complete = work / "slot"
        complete.mkdir()
        _write_stamp(complete, _examine(complete, str(binary), version, source, ""))
        return _publish(name, complete, slot)


def _examine(slot: Path, path: str, version: str, source: str, origin: str) -> Stamp:
    binary = slot / path
    seen = binary.stat()
    return Stamp(version, source, path, sha256_of(binary), seen.st_size, seen.st_mtime_ns, origin)


def sha256_of(binary: Path) -> str:
    """Return a file's SHA-256 in hex."""
    with binary.open("rb") as stream:
        return hashlib.file_digest(stream, "sha256").hexdigest()


def _write_stamp(slot: Path, stamp: Stamp) -> None:
    """Replace the stamp atomically, since another process may be reading it."""
    part = slot / f"{STAMP}.{os.getpid()}"
    part.write_text(json.dumps(asdict(stamp), indent=1) + "\n")
    _flush(part)
    part.rename(slot / STAMP)


def _publish(name: str, complete: Path, slot: Path) -> Tool:
    slot.parent.mkdir(parents=True, exist_ok=True)
    if slot.exists():
        slot.rename(complete.parent / "replaced")  # removed together with the workspace
    complete.rename(slot)
    stamp = read_stamp(slot)
    if stamp is None:
        raise RuntimeError(f"{slot} changed while it was being installed")
    return tool_of(name, slot, stamp)


def _flush(file: Path) -> None:
    """Fsync the file, so that a power cut after the rename cannot leave it empty."""
    with file.open("rb") as stream:
        os.fsync(stream.fileno())


def packed(tool: Tool) -> Path:
    """Return the path of the tool's .deb archive, creating it if needed.

    The archive is reproducible: it stores no timestamps or owners. It lives in the binary's slot,
    so it is deleted when another binary replaces that slot.
    """
    target = tool.slot / f"{tool.name}.deb"
    if target.exists():
        return target
    with locked(tool.name), workspace(tool.name) as work:
        if not target.exists():
            part = work / target.name
            part.write_bytes(debian_archive(_tar(tool.name, tool.path.read_bytes())))
            part.rename(target)
    return target


def debian_archive(files: bytes) -> bytes:
    """Wrap the tar archive `files` in an ar archive with the three members of deb(5)."""
    import zstandard

    data = zstandard.ZstdCompressor(level=LEVEL).compress(files)
    return _start() + _member("data.tar.zst", data)


def pack_file(name: str, source: Path, target: Path) -> None:
    """Write the .deb archive of one program by streaming, for daemons with little memory."""
    import zstandard

    size = source.stat().st_size
    data = target.with_suffix(".data")
    try:
        with source.open("rb") as program, data.open("wb") as raw:
            packer = zstandard.ZstdCompressor(level=LEVEL).stream_writer(raw, closefd=False)
            with packer, tarfile.open(fileobj=packer, mode="w|", format=FORMAT) as archive:
                archive.addfile(_entry(name, size), program)
        length = data.stat().st_size
        with data.open("rb") as packed, target.open("wb") as whole:
            whole.write(_start() + _header("data.tar.zst", length))
            shutil.copyfileobj(packed, whole)
            whole.write(b"\n" * (length % 2))
    finally:
        data.unlink(missing_ok=True)


def _tar(name: str, content: bytes) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w", format=FORMAT) as archive:
        archive.addfile(_entry(name, len(content)), io.BytesIO(content))
    return buffer.getvalue()


def _entry(name: str, size: int) -> tarfile.TarInfo:
    entry = tarfile.TarInfo(f"./{name}")
    entry.size, entry.mode = size, 0o755
    return entry


def _start() -> bytes:
    """Return the part of a .deb that precedes the data member."""
    return (
        b"!<arch>\n"
        + _member("debian-binary", b"2.0\n")
        + _member("control.tar", _tar("control", CONTROL))
    )


def _member(name: str, content: bytes) -> bytes:
    """Return an ar member, padded to an even length."""
    return _header(name, len(content)) + content + b"\n" * (len(content) % 2)


def _header(name: str, length: int) -> bytes:
    """Return an ar(5) header: name, time, owner, group, mode, size."""
    return f"{name:<16}{0:<12}{0:<6}{0:<6}{'100644':<8}{length:<10}`\n".encode()
