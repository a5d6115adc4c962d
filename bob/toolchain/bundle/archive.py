"""The archive of Bob for one kind of host: from the cache, or made now.

    <cache>/toolchain/bob/<digest>/bob.deb        the archive
    <cache>/toolchain/bob/<digest>/sum            SHA-256 of the tar archive inside
    <cache>/toolchain/bob/libraries-<digest>.tar  the part that stays when only Bob changes

It holds sources, the byte code of each, and how they are started. On a node, where Bob runs from
such a folder itself, the archive is made of that folder.
"""

from __future__ import annotations

import hashlib
import importlib.util
import json
import marshal
import platform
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
from bob.errors import Permanent
from bob.toolchain import cache
from bob.toolchain.bundle import content
from bob.toolchain.bundle.content import Entry

NAME = "bob"
PACKED = "bob.deb"
SUM = "sum"
ORIGIN = "bundle.json"  # at the top of the folder: what it was made for
RECIPE = "2"  # rises when the same files are to be packed in another way
KEPT_SECONDS = 7 * 86400.0
END = bytes(1024)  # of a tar archive
UNCHECKED = (1).to_bytes(4, "little")  # PEP 552: the source is not looked at, so times do not count
OPTIMIZE = 2  # without docstrings: 2 MB less in memory; must agree with `-OO` below

IMPORTED = ("sidecars/runtime/", "sidecars/monitoring/", "sidecars/compute/")  # by the daemons, too
LAUNCHER = "bob-agent"
# -I -S: nothing of the host but the standard library is ever imported. no_debug_ranges: no columns
# in tracebacks, and 10 % less memory. A host whose Debian was upgraded in place has another python3
# and, beside it, the former one: the extensions are for that.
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
# Of compiled extensions: 64 bits, little-endian (x86-64 and ARM-64)
MAGIC = b"\x7fELF\x02\x01"
SEGMENTS = struct.Struct("<Q")  # at 0x20: where the table of segments begins
SEGMENT_SIZE = struct.Struct("<HH")  # at 0x36: size of its entries, and how many
SEGMENT = struct.Struct("<8xQ16xQ")  # of an entry: place and size in the file
SECTIONS_AT, SECTION_NUMBERS_AT = 0x28, 0x3A


@dataclass(frozen=True)
class Bundle:
    """`digest` names the content, `sha256` is of the tar archive in the Debian archive `packed`."""

    digest: str
    sha256: str
    packed: Path


@dataclass(frozen=True)
class Target:
    """A version of Python like 3.11, and a processor like x86_64."""

    python: str
    machine: str


def here() -> Target:
    """What this program runs on."""
    return Target("{}.{}".format(*sys.version_info[:2]), platform.machine())


_lock = threading.Lock()
_known: dict[Target, Bundle] = {}


def ensure(python: str, machine: str) -> Bundle:
    """Bob for hosts with this Python and processor. Raises `Permanent` when it cannot be had.

    This program does not change while it runs, so it is looked at once.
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
    own, names, installed = list(content.own_files()), content.locked(), content.libraries()
    native = target == here()
    at_hand = native and installed.keys() == names.keys()
    if at_hand:
        files = [e for library in installed.values() for e in content.library_files(library)]
        pins = [*map(str, files), *_labels(installed.values())]
    else:
        pins = content.pins(names)
    of_libraries = content.digest_of([RECIPE, repr(target), *pins])
    starters = [str(text) for text in STARTERS.values()]
    digest = content.digest_of([of_libraries, *starters, *map(str, own)])

    def make(work: Path) -> bytes:
        part = cache.home(NAME) / f"libraries-{of_libraries}.tar"
        if not part.exists():
            entries = (
                files if at_hand else content.download(work, pins, target.python, target.machine)
            )
            labels = _labels(installed.values() if at_hand else content.downloaded(work))
            (work / part.name).write_bytes(members(entries, labels, compiled=native))
            (work / part.name).rename(part)
        origin = {"digest": digest, "python": target.python, "machine": target.machine}
        texts = {**STARTERS, ORIGIN: json.dumps(origin).encode() + b"\n"}
        return part.read_bytes() + members(own, texts, compiled=native) + END

    return _packed(digest, make)


def _labels(libraries: Iterable[Distribution]) -> dict[str, bytes]:
    return dict(each for library in libraries for each in content.labels(library))


def _from_folder(home: Path, target: Target) -> Bundle:
    """The folder that this program runs from, as it was sent here."""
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
    """Remove what was made for code that has changed since."""
    for old in cache.home(NAME).iterdir():
        if old.name != "lock" and old.stat().st_mtime < time.time() - KEPT_SECONDS:
            shutil.rmtree(old) if old.is_dir() else old.unlink()


def members(entries: Iterable[Entry], texts: Mapping[str, bytes], *, compiled: bool) -> bytes:
    """Members of a tar archive without its end: equal files give equal members.

    No file is empty, so that one that lost its content to a power loss can be told: an empty module
    gets an end of line, any other empty file is left out. `compiled`: with byte code, for this
    program's own version of Python.
    """
    texts = {entry.place: loaded(entry.source.read_bytes()) for entry in entries} | dict(texts)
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
    """A job's template, or a sidecar that the agent ships as source and never imports."""
    shipped = place.startswith(("jobs/", "sidecars/")) and not place.startswith(IMPORTED)
    return shipped and place not in ("jobs/__init__.py", "sidecars/__init__.py")


def _cached(place: str) -> str:
    """Where Python looks for the byte code of a module."""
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
    """What is read of an extension when it runs: 10 of 50 MB serve debuggers only.

    Anything but an ELF file stays as it is. The loader reads segments only. Behind them lie
    symbols, debug information and the table of sections, which the header must no longer name then.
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
