"""Which files go into the folder, and the digest that names it.

Libraries are those that Bob's own distribution asks for, and what these ask for in turn, as they
are installed beside this program. Their files are known by the sums in their records, so they are
read only when a folder is made. For another Python or processor than this program's own they are
fetched with pip, in the versions of the lock file that belongs to this version of Bob: it names the
sums of all builds of a version, so one serves every Python and processor.
"""

from __future__ import annotations

import base64
import hashlib
import re
import sys
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from importlib import import_module
from importlib.metadata import Distribution, PackageNotFoundError, distribution
from pathlib import Path, PurePosixPath

from bob.errors import Permanent
from bob.toolchain.children import ChildFailed, Children

OWN = (
    "bob", "computeha", "galera_bootstrap", "healthcheck", "images", "inventory", "jobs",
    "releases", "sidecars", "templates", "tunnel",
)  # fmt: skip
# What people use on their own machine: the command line, and emulated hosts.
NOT_ON_NODES = (
    "bob/__main__.py",
    "bob/backups/files.py",
    "bob/backups/offsite.py",
    "bob/backups/recovery.py",
    "bob/commands",
    "bob/console.py",
    "bob/diskimages",
    "bob/environments/workstation.py",
    "bob/sandbox",
    "bob/support",
    "bob/toolchain/bundle/requirements.lock",
    "bob/toolchain/display.py",
    "bob/toolchain/modules",
    "bob/vms/ceph_upload.py",
    "bob/vms/exporting.py",
    "bob/vms/images.py",
    "bob/vms/importing.py",
    "bob/vms/installing.py",
    "healthcheck/doctor/render.py",
)
# `rich` and `typer` draw the command line; `charset-normalizer` guesses what the web means and
# takes 3 MB of memory; `pycparser` is for those who compile with cffi; `pip` fetches programs and
# libraries for hosts; `pyvmomi` imports VMs; `pbr` needs `setuptools` only to build packages.
UNUSED_LIBRARIES = frozenset({
    "rich", "typer", "charset-normalizer", "pip", "pycparser", "pyvmomi", "setuptools", "tzdata",
})  # fmt: skip
UNUSED_FILES = re.compile(
    r"(^|/)(tests?|__pycache__)/|\.(pyi|pyx|pxd|c|h|js|typed|completion|dist-info/.*)$"
    r"|^zstandard/(_cffi|backend_cffi)"  # the backend in C is the one that is used
    r"|^pydantic/(v1/|mypy\.py)"  # the model of ten years ago, and a plugin for developers
    r"|^pyghmi/(cmd|redfish|util|ipmi/oem)/"  # what vendors add to IPMI, and another protocol
    r"|^apprise/(assets|i18n)/"  # icons and translations
    r"|^cffi/|^\.\."  # programs, and all of cffi but its extension
)

LOCK = Path(__file__).with_name("requirements.lock")
# C libraries of the supported systems, Debian 12 (2.36) and later, and all that came before.
GLIBC = [f"manylinux_2_{minor}" for minor in range(36, 16, -1)] + ["manylinux2014", "linux"]
SECONDS = 600.0
REQUIREMENT = re.compile(r"^(?P<name>[a-z0-9-]+)==\S+(?: \\\n +--hash=\S+)+", re.MULTILINE)
CURE = "Run this command on a machine with the same Python version and architecture as the hosts."


@dataclass(frozen=True)
class Entry:
    """A file of the folder: its place there, where it comes from, and its SHA-256 in hex."""

    place: str
    source: Path
    sha256: str

    def __str__(self) -> str:
        return f"{self.place} {self.sha256}"


def own_files(packages: Iterable[str] = OWN) -> Iterator[Entry]:
    """The files of Bob's own packages, from wherever they are imported."""
    for package in packages:
        home = Path(next(iter(import_module(package).__path__)))
        for source in sorted(home.rglob("*")):
            place = (PurePosixPath(package) / source.relative_to(home)).as_posix()
            if _wanted_of_own(place) and source.is_file():
                yield Entry(place, source, hashlib.sha256(source.read_bytes()).hexdigest())


def _wanted_of_own(place: str) -> bool:
    return "__pycache__" not in place and not any(
        place == unwanted or place.startswith(f"{unwanted}/") for unwanted in NOT_ON_NODES
    )


def libraries(
    root: str = "bob", unused: frozenset[str] = UNUSED_LIBRARIES
) -> dict[str, Distribution]:
    """The distributions that `root` needs but for those `unused` on a node, by normalised name.

    What a library asks for under a condition counts when it is installed here: whoever installed
    it has judged the condition for this Python.
    """
    found: dict[str, Distribution] = {}
    pending = list(_requirements(distribution(root)))
    while pending:
        name = pending.pop()
        if name in found or name in unused:
            continue
        try:
            found[name] = distribution(name)
        except PackageNotFoundError:
            continue
        pending += _requirements(found[name])
    return dict(sorted(found.items()))


def _requirements(library: Distribution) -> Iterator[str]:
    for line in library.requires or ():
        requirement, _, condition = line.partition(";")
        if "extra" not in condition and (name := re.match(r"[A-Za-z0-9._-]+", requirement)):
            yield re.sub(r"[-_.]+", "-", name[0]).lower()


def library_files(library: Distribution) -> Iterator[Entry]:
    """The files of a library that are used on a node. Raises `Permanent` without its record."""
    if library.files is None:
        name = library.metadata["Name"]
        raise Permanent(
            f"{name} was installed without a record of its files",
            cure=f"Reinstall it with pip: pip install --force-reinstall {name}",
        )
    for file in library.files:
        place = file.as_posix()
        if not is_used(place):
            continue
        source = Path(str(file.locate()))
        if file.hash is not None and file.hash.mode == "sha256":
            padded = file.hash.value + "=" * (-len(file.hash.value) % 4)
            yield Entry(place, source, base64.urlsafe_b64decode(padded).hex())
        elif source.is_file():
            yield Entry(place, source, hashlib.sha256(source.read_bytes()).hexdigest())


def labels(library: Distribution) -> Iterator[tuple[str, bytes]]:
    """Place and content of the few lines by which a library finds its version and its plugins."""
    name, version = library.metadata["Name"], library.version
    folder = f"{re.sub(r'[-_.]+', '_', name)}-{version}.dist-info"
    metadata = f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n"
    yield f"{folder}/METADATA", metadata.encode()
    if plugins := library.read_text("entry_points.txt"):
        yield f"{folder}/entry_points.txt", plugins.encode()


def is_used(place: str) -> bool:
    """Whether a file of a library, by its path in site-packages, is used on a node."""
    return not UNUSED_FILES.search(place)


def digest_of(lines: Iterable[str]) -> str:
    """SHA-256 over what is known of everything that goes in, whatever its order."""
    return hashlib.sha256("\n".join(sorted(lines)).encode()).hexdigest()


def pins(names: Iterable[str]) -> list[str]:
    """The requirement of each library with its version and sums, as pip reads it."""
    found = {match["name"]: match[0] for match in REQUIREMENT.finditer(LOCK.read_text())}
    if missing := [name for name in names if name not in found]:
        raise Permanent(f"{LOCK} does not list {', '.join(missing)}", cure=CURE)
    return [found[name] for name in names]


def download(work: Path, pinned: Iterable[str], python: str, machine: str) -> list[Entry]:
    """Fetch the libraries below `work`, verified against their pins. Raises `Permanent`."""
    wanted, site = work / "wanted.txt", work / "site"
    wanted.write_text("\n".join(pinned) + "\n")
    command: list[str | Path] = [
        sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check",
        "--no-deps", "--no-compile", "--only-binary=:all:", "--require-hashes",
        "--target", site, "--implementation", "cp", "--python-version", python,
        *(f"--platform={glibc}_{machine}" for glibc in GLIBC),
        "--requirement", wanted,
    ]  # fmt: skip
    try:
        Children().run(command, seconds=SECONDS)
    except ChildFailed as error:
        raise Permanent(
            f"cannot download Bob's libraries for Python {python} on {machine}: {error}", cure=CURE
        ) from error
    files = (file for file in site.rglob("*") if file.is_file())
    entries = (Entry(file.relative_to(site).as_posix(), file, "") for file in files)
    return [entry for entry in entries if is_used(entry.place)]
