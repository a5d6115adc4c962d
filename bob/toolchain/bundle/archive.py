"""Builds and caches Bob's archive for one Python version and CPU architecture.

Cache layout:
    <cache>/toolchain/bob/<digest>/bob.deb        the archive
    <cache>/toolchain/bob/<digest>/sum            SHA-256 of the tar archive inside
    <cache>/toolchain/bob/libraries-<digest>.tar  reused when only Bob's code changes
    <cache>/toolchain/bob/download-<digest>/      locked libraries that are not installed here

The archive holds the sources, a launcher, and bytecode if this machine has the host's Python
version; otherwise the host compiles it. Its digest covers the sources' content, not where they came
from. On a node, where Bob itself runs from an unpacked bundle, the archive is rebuilt from that
directory.
"""

from __future__ import annotations

import hashlib
import json
import os
import platform
import shutil
import sys
import tarfile
import threading
import time
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from functools import partial
from importlib.metadata import Distribution
from pathlib import Path
from tempfile import TemporaryDirectory

import bob
from bob import version
from bob.errors import Permanent
from bob.machine.programs import run
from bob.toolchain import cache
from bob.toolchain.bundle import bytecode, content
from bob.toolchain.bundle.content import Entry
from bob.toolchain.bundle.trimming import loaded, trimmed

NAME = "bob"
PACKED = "bob.deb"
SUM = "sum"
ORIGIN = "bundle.json"  # in the bundle's root: its digest and target platform
RECIPE = "3"  # increment when the same files are packed differently
KEPT_SECONDS = 7 * 86400.0
COMPILE_SECONDS = 600.0
END = bytes(1024)  # tar's end-of-archive marker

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


def _interpreter(python: str) -> str:
    """Return this machine's interpreter of a Python version, or "" if it has none."""
    if python == here().python:
        return sys.executable
    return shutil.which(f"python{python}", path=os.defpath) or ""  # a shim may have no target


def _bytecode(files: Mapping[str, bytes], interpreter: str) -> dict[str, bytes]:
    """Return the bytecode of the modules among `files`, by its path in the bundle."""
    with TemporaryDirectory() as work:
        top = Path(work)
        for place in filter(bytecode.is_module, files):
            (top / place).parent.mkdir(parents=True, exist_ok=True)
            (top / place).write_bytes(files[place])
        run(interpreter, "-I", "-S", "-B", bytecode.__file__, work, seconds=COMPILE_SECONDS)
        return {file.relative_to(top).as_posix(): file.read_bytes() for file in top.rglob("*.pyc")}


def compile_script(python: str) -> str:
    """Return a host's shell command that compiles the bundle in its working directory if needed."""
    script = "bob/toolchain/bundle/bytecode.py"
    return f"[ -d __pycache__ ] || /usr/bin/python{python} -I -S -B {script} ."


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
    labels, interpreter = _labels(libraries), _interpreter(target.python)
    of_libraries = content.digest_of([RECIPE, repr(target), *map(str, files), *labels])
    extras = STARTERS | dict([content.metadata(NAME, version.full())])
    digest = content.digest_of([of_libraries, *map(str, extras.values()), *map(str, own)])

    def make(work: Path) -> bytes:
        pack = partial(members, compiled=bool(interpreter), interpreter=interpreter)
        part = cache.home(NAME) / f"libraries-{of_libraries}{'' if interpreter else '-sources'}.tar"
        if not part.exists():
            (work / part.name).write_bytes(pack(files, labels))
            (work / part.name).rename(part)
        origin = {"digest": digest, "python": target.python, "machine": target.machine}
        texts = {**extras, ORIGIN: json.dumps(origin).encode() + b"\n"}
        return part.read_bytes() + pack(own, texts) + END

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
        texts = {file.relative_to(home).as_posix(): file.read_bytes() for file in files}
        return members([], texts, compiled=False) + END  # already trimmed and compiled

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


def members(
    entries: Iterable[Entry],
    texts: Mapping[str, bytes],
    *,
    compiled: bool,
    interpreter: str = sys.executable,
) -> bytes:
    """Return reproducible tar members for these files, without the end-of-archive marker.

    No file is empty, so that one truncated by a power loss can be detected: an empty module gets a
    newline, and other empty files are omitted. `compiled` adds bytecode for `interpreter`.
    """
    texts = {
        entry.place: trimmed(entry.place, loaded(entry.source.read_bytes())) for entry in entries
    } | dict(texts)
    files = {place: text or b"\n" for place, text in texts.items() if text or place.endswith(".py")}
    if compiled:
        files |= _bytecode(files, interpreter)
    return b"".join(_member(place, text) for place, text in sorted(files.items()))


def _member(place: str, content: bytes) -> bytes:
    entry = tarfile.TarInfo(place)
    entry.size, entry.mode = len(content), 0o755 if place == LAUNCHER else 0o644
    return entry.tobuf(tarfile.USTAR_FORMAT) + content + bytes(-len(content) % tarfile.BLOCKSIZE)
