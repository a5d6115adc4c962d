"""Compiles the bundle's modules. Only the hosts' Python version can do that.

This file imports nothing of Bob, so that another Python can run it: `bytecode.py DIRECTORY`.
"""

from __future__ import annotations

import importlib.util
import marshal
import sys
import warnings
from pathlib import Path, PurePosixPath

UNCHECKED = (1).to_bytes(4, "little")  # PEP 552 unchecked pyc: source mtimes do not matter
OPTIMIZE = 2  # stripping docstrings saves 2 MB of memory; must match the launcher's `-OO`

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


def _pyc(place: str, source: bytes) -> bytes:
    code = compile(source, place, "exec", dont_inherit=True, optimize=OPTIMIZE)
    head = importlib.util.MAGIC_NUMBER + UNCHECKED + importlib.util.source_hash(source)
    return head + marshal.dumps(code)


def main(top: Path) -> None:
    """Compile the modules of an unpacked bundle in place."""
    warnings.simplefilter("ignore", SyntaxWarning)
    places = [file.relative_to(top).as_posix() for file in top.rglob("*.py")]
    for place in filter(is_module, places):
        target = top / cached(place)
        target.parent.mkdir(exist_ok=True)
        target.write_bytes(_pyc(place, (top / place).read_bytes()))


if __name__ == "__main__":
    main(Path(sys.argv[1]))
