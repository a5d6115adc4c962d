"""Compiles the bundle's modules. Only the hosts' Python version can do that.

This file imports nothing of Bob, so that another Python can run it:

    python3.11 bytecode.py DIRECTORY   compiles an unpacked bundle in place
    python3.11 bytecode.py -           reads sources and writes their bytecode, both marshalled
"""

from __future__ import annotations

import importlib.util
import marshal
import sys
import warnings
from collections.abc import Mapping
from pathlib import Path, PurePosixPath

UNCHECKED = (1).to_bytes(4, "little")  # PEP 552 unchecked pyc: source mtimes do not matter
OPTIMIZE = 2  # stripping docstrings saves 2 MB of memory; must match the launcher's `-OO`
MARSHAL_VERSION = 4  # of the exchange between two Pythons

# Sidecar packages that the daemons also import.
IMPORTED = (
    "sidecars/runtime/",
    "sidecars/monitoring/",
    "sidecars/compute/",
    "sidecars/openstack/",
    "sidecars/netns/",
    "sidecars/k8s/",
)


def is_module(place: str) -> bool:
    """Whether hosts import the file. Job templates and most sidecars are only passed on."""
    shipped = place.startswith(("jobs/", "sidecars/")) and not place.startswith(IMPORTED)
    return place.endswith(".py") and (
        not shipped or place in ("jobs/__init__.py", "sidecars/__init__.py")
    )


def cached(place: str) -> str:
    """Return the `__pycache__` path of a module's bytecode."""
    path = PurePosixPath(place)
    tag = sys.implementation.cache_tag
    return str(path.parent / "__pycache__" / f"{path.stem}.{tag}.opt-{OPTIMIZE}.pyc")


def compiled(files: Mapping[str, bytes]) -> dict[str, bytes]:
    """Return the running Python's bytecode for the modules among `files`, by `cached` path."""
    return {cached(place): _pyc(place, text) for place, text in files.items() if is_module(place)}


def _pyc(place: str, source: bytes) -> bytes:
    code = compile(source, place, "exec", dont_inherit=True, optimize=OPTIMIZE)
    head = importlib.util.MAGIC_NUMBER + UNCHECKED + importlib.util.source_hash(source)
    return head + marshal.dumps(code)


def main(source: str) -> None:
    """Compile the directory `source`, or the files on stdin if it is `-`."""
    warnings.simplefilter("ignore", SyntaxWarning)
    if source == "-":
        files = marshal.loads(sys.stdin.buffer.read())  # noqa: S302 - from the parent process
        sys.stdout.buffer.write(marshal.dumps(compiled(files), MARSHAL_VERSION))
        return
    top = Path(source)
    files = {file.relative_to(top).as_posix(): file.read_bytes() for file in top.rglob("*.py")}
    for place, code in compiled(files).items():
        (top / place).parent.mkdir(exist_ok=True)
        (top / place).write_bytes(code)


if __name__ == "__main__":
    main(*sys.argv[1:])
