"""Builds and caches Bob's archive for one Python version and CPU architecture.

Cache layout:
    <cache>/toolchain/bob/<digest>/bob.deb        the archive
    <cache>/toolchain/bob/<digest>/sum            SHA-256 of the tar archive inside
    <cache>/toolchain/bob/libraries-<digest>.tar  reused when only Bob's code changes
    <cache>/toolchain/bob/download-<digest>/      locked libraries that are not installed here

The archive holds the sources, a launcher, and bytecode if the host has this process's Python. Its
digest covers the files' content, not where they came from. On a node, where Bob itself runs from
an unpacked bundle, the archive is rebuilt from that directory.
"""

from __future__ import annotations

import ast
import hashlib
import importlib.util
import json
import marshal
import platform
import re
import shutil
import struct
import sys
import tarfile
import threading
import time
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from importlib.metadata import Distribution
from pathlib import Path, PurePosixPath

import bob
from bob import version
from bob.errors import Permanent
from bob.toolchain import cache
from bob.toolchain.bundle import content
from bob.toolchain.bundle.content import OWN, Entry

NAME = "bob"
PACKED = "bob.deb"
SUM = "sum"
ORIGIN = "bundle.json"  # in the bundle's root: its digest and target platform
RECIPE = "2"  # increment when the same files are packed differently
KEPT_SECONDS = 7 * 86400.0
END = bytes(1024)  # tar's end-of-archive marker
UNCHECKED = (1).to_bytes(4, "little")  # PEP 552 unchecked pyc: source mtimes do not matter
DOCUMENTED = ast.Module, ast.ClassDef, ast.FunctionDef, ast.AsyncFunctionDef
OPTIMIZE = 2  # stripping docstrings saves 2 MB of memory; must match `-OO` below

# Sidecar packages that the daemons also import.
IMPORTED = (
    "sidecars/runtime/",
    "sidecars/monitoring/",
    "sidecars/compute/",
    "sidecars/openstack/",
    "sidecars/netns/",
    "sidecars/k8s/",
)
LAUNCHER = "bob-agent"
# -I -S: import nothing from the host but the standard library. no_debug_ranges: drops columns from
# tracebacks and saves 10% of memory. After an in-place Debian upgrade, python3 is a newer version,
# so the launcher prefers the old one, which the extensions were built for.
START = rb"""#!/bin/sh
here=$(readlink -f "$0")
here=${here%/*}
made_for=$(sed -n 's/.*"python": "\([0-9.]*\)".*/\1/p' "$here/bundle.json")
python=/usr/bin/python$made_for
if ! [ -x "$python" ]; then
  echo "$python is gone, for which Bob was made here: 'bob init -f cluster.yaml' mends it" >&2
  python=/usr/bin/python3
fi
exec "$python" -I -S -OO -X no_debug_ranges "$here" "$@"
"""
MAIN = b"""\
import runpy
import sys
import warnings

# Left out on purpose: without it requests reads UTF-8, which is all that is ever sent to a node.
warnings.filterwarnings("ignore", "Unable to find acceptable character detection dependency")
part = "bob.agent"
if sys.argv[1:2] == ["--part"]:
    part = sys.argv[2]
    del sys.argv[1:3]
runpy.run_module(part, run_name="__main__", alter_sys=True)
"""
STARTERS = {LAUNCHER: START, "__main__.py": MAIN}
# ELF layout of compiled extensions: 64-bit, little-endian (x86-64 and ARM64).
MAGIC = b"\x7fELF\x02\x01"
SEGMENTS = struct.Struct("<Q")  # at 0x20: offset of the program header table
SEGMENT_SIZE = struct.Struct("<HH")  # at 0x36: its entry size and entry count
SEGMENT = struct.Struct("<8xQ16xQ")  # one entry: the segment's file offset and size
SECTIONS_AT, SECTION_NUMBERS_AT = 0x28, 0x3A


@dataclass(frozen=True)
class Bundle:
    """A packaged Bob. `digest` identifies the content; `sha256` is of the tar inside `packed`."""

    digest: str
    sha256: str
    packed: Path


@dataclass(frozen=True)
class Target:
    """A host platform: a Python version like 3.11 and a CPU architecture like x86_64."""

    python: str
    machine: str


def here() -> Target:
    """Return the platform that this process runs on."""
    return Target("{}.{}".format(*sys.version_info[:2]), platform.machine())


_lock = threading.Lock()
_known: dict[Target, Bundle] = {}


def ensure(python: str, machine: str) -> Bundle:
    """Return the bundle for a platform, building it if needed. Raises `Permanent` on failure.

    The result is cached per process, since Bob's code does not change while it runs.
    """
    target = Target(python, machine)
    with _lock:
        found = _known.get(target)
        if found is None or not found.packed.exists():
            found = _known[target] = _find(target)
        return found


def _find(target: Target) -> Bundle:
    home = Path(bob.__file__).parents[1]
    if (home / ORIGIN).exists():
        return _from_folder(home, target)
    own, libraries = list(content.own_files()), _libraries(target)
    files = [entry for each in libraries for entry in content.library_files(each, target.python)]
    labels, native = _labels(libraries), target == here()
    of_libraries = content.digest_of([RECIPE, repr(target), *map(str, files), *labels])
    extras = STARTERS | dict([content.metadata(NAME, version.full())])
    digest = content.digest_of([of_libraries, *map(str, extras.values()), *map(str, own)])

    def make(work: Path) -> bytes:
        part = cache.home(NAME) / f"libraries-{of_libraries}.tar"
        if not part.exists():
            (work / part.name).write_bytes(members(files, labels, compiled=native))
            (work / part.name).rename(part)
        origin = {"digest": digest, "python": target.python, "machine": target.machine}
        texts = {**extras, ORIGIN: json.dumps(origin).encode() + b"\n"}
        return part.read_bytes() + members(own, texts, compiled=native) + END

    return _packed(digest, make)


def _libraries(target: Target) -> list[Distribution]:
    """Return the locked libraries: the installed ones if they all match, else a cached download."""
    names, installed = content.locked(), content.libraries()
    if target == here() and installed.keys() == names.keys():
        return list(installed.values())
    pins = content.pins(names)
    kept = cache.home(NAME) / f"download-{content.digest_of([repr(target), *pins])}"
    with cache.locked(NAME), cache.workspace(NAME) as work:
        if not kept.exists():
            (new := work / kept.name).mkdir()
            content.download(new, pins, target.python, target.machine)
            new.rename(kept)
        kept.touch()  # keeps it from `_sweep`
    return list(content.downloaded(kept))


def _labels(libraries: Iterable[Distribution]) -> dict[str, bytes]:
    return dict(each for library in libraries for each in content.labels(library))


def _from_folder(home: Path, target: Target) -> Bundle:
    """Repack the installed bundle that this process runs from."""
    origin = json.loads((home / ORIGIN).read_bytes())
    if target != Target(origin["python"], origin["machine"]):
        raise Permanent(
            f"this node cannot package Bob for Python {target.python} on {target.machine}: it has "
            f"Python {origin['python']} on {origin['machine']}",
            cure="Install the same Debian release as on this node, or add the host with bob init.",
        )

    def make(_: Path) -> bytes:
        files = (file for file in home.rglob("*") if file.is_file())
        entries = [content.Entry(file.relative_to(home).as_posix(), file, "") for file in files]
        return members(entries, {}, compiled=False) + END

    return _packed(origin["digest"], make)


def _packed(digest: str, make: Callable[[Path], bytes]) -> Bundle:
    slot = cache.home(NAME) / digest
    if not (slot / SUM).exists():
        with cache.locked(NAME), cache.workspace(NAME) as work:
            if not (slot / SUM).exists():
                files = make(work)
                new = work / "slot"
                new.mkdir()
                (new / PACKED).write_bytes(cache.debian_archive(files))
                (new / SUM).write_text(hashlib.sha256(files).hexdigest())
                shutil.rmtree(slot, ignore_errors=True)
                new.rename(slot)
                _sweep()
    return Bundle(digest, (slot / SUM).read_text(), slot / PACKED)


def _sweep() -> None:
    """Delete cached bundles and library archives older than `KEPT_SECONDS`."""
    for old in cache.home(NAME).iterdir():
        if old.name != "lock" and old.stat().st_mtime < time.time() - KEPT_SECONDS:
            shutil.rmtree(old) if old.is_dir() else old.unlink()


def members(entries: Iterable[Entry], texts: Mapping[str, bytes], *, compiled: bool) -> bytes:
    """Return reproducible tar members for these files, without the end-of-archive marker.

    No file is empty, so that one truncated by a power loss can be detected: an empty module gets a
    newline, and other empty files are omitted. `compiled` adds bytecode for the running Python
    version.
    """
    texts = {
        entry.place: _trimmed(entry.place, loaded(entry.source.read_bytes())) for entry in entries
    } | dict(texts)
    parts: list[bytes] = []
    for place, text in sorted(texts.items()):
        module = place.endswith(".py")
        if not text and not module:
            continue
        text = text or b"\n"
        parts.append(_member(place, text))
        if module and compiled and not _of_a_task(place):
            parts.append(_member(_cached(place), _bytecode(place, text)))
    return b"".join(parts)


def _of_a_task(place: str) -> bool:
    """Whether the file is a job template, or a sidecar that is shipped but never imported."""
    shipped = place.startswith(("jobs/", "sidecars/")) and not place.startswith(IMPORTED)
    return shipped and place not in ("jobs/__init__.py", "sidecars/__init__.py")


def _trimmed(place: str, content: bytes) -> bytes:
    """Blank the inner lines of a library's docstrings, which -OO ignores. Licenses stay."""
    if not place.endswith(".py") or place.partition("/")[0] in OWN:
        return content
    lines, pending = content.splitlines(keepends=True), list[ast.AST]([ast.parse(content)])
    for each in pending:
        if isinstance(each, ast.Module | ast.ClassDef | ast.If):
            pending += each.body
        if not isinstance(each, DOCUMENTED):
            continue
        if (text := ast.get_docstring(each, False)) and not re.search("(?i)copyright|licen", text):
            inner = slice(each.body[0].lineno, (each.body[0].end_lineno or 1) - 1)
            lines[inner] = [b"\n"] * len(lines[inner])
    return b"".join(lines)


def _cached(place: str) -> str:
    """Return the `__pycache__` path of a module's bytecode."""
    path = PurePosixPath(place)
    tag = sys.implementation.cache_tag
    return str(path.parent / "__pycache__" / f"{path.stem}.{tag}.opt-{OPTIMIZE}.pyc")


def _bytecode(place: str, source: bytes) -> bytes:
    code = compile(source, place, "exec", dont_inherit=True, optimize=OPTIMIZE)
    head = importlib.util.MAGIC_NUMBER + UNCHECKED + importlib.util.source_hash(source)
    return head + marshal.dumps(code)


def _member(place: str, content: bytes) -> bytes:
    entry = tarfile.TarInfo(place)
    entry.size, entry.mode = len(content), 0o755 if place == LAUNCHER else 0o644
    return entry.tobuf(tarfile.USTAR_FORMAT) + content + bytes(-len(content) % tarfile.BLOCKSIZE)


def loaded(content: bytes) -> bytes:
    """Strip an ELF file down to what the loader reads; return other content unchanged.

    This saves 10 of 50 MB. The loader reads only the segments. The symbols, debug information and
    section table that follow them are cut off, and the header's references to the table are zeroed.
    """
    if not content.startswith(MAGIC):
        return content
    (table,) = SEGMENTS.unpack_from(content, 0x20)
    size, count = SEGMENT_SIZE.unpack_from(content, 0x36)
    ends = [table + size * count]
    for number in range(count):
        place, length = SEGMENT.unpack_from(content, table + size * number)
        ends.append(place + length)
    kept = bytearray(content[: max(ends)])
    kept[SECTIONS_AT : SECTIONS_AT + 8] = bytes(8)
    kept[SECTION_NUMBERS_AT : SECTION_NUMBERS_AT + 6] = bytes(6)
    return bytes(kept)
