"""Selects the files of Bob's bundle and computes the digest that identifies it.

The libraries are Bob's direct and transitive dependencies, at the versions in the lock file. If
exactly those are installed locally, their files are identified by the hashes in their RECORD files
and read only when a bundle is built. Otherwise, or for another Python version or CPU architecture,
pip downloads them: the lock file has the hashes of all builds of a version.
"""

from __future__ import annotations

import base64
import hashlib
import re
import sys
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from importlib import import_module
from importlib.metadata import Distribution, PackageNotFoundError, distribution, distributions
from pathlib import Path, PurePosixPath

from bob import paths
from bob.errors import Permanent
from bob.toolchain.children import ChildFailed, Children

OWN = (
    "bob",
    "computeha",
    "galera_bootstrap",
    "healthcheck",
    "images",
    "inventory",
    "jobs",
    "releases",
    "sidecars",
    "templates",
    "tunnel",
)
# Workstation-only code, such as the command line and the sandbox.
NOT_ON_NODES = (
    "bob/__main__.py",
    "bob/actions/direct.py",
    "bob/backups/files.py",
    "bob/backups/offsite.py",
    "bob/backups/recovery.py",
    "bob/bootstrap",
    "bob/commands",
    "bob/console.py",
    "bob/discovery/addresses.py",
    "bob/discovery/cabling.py",
    "bob/discovery/cluster.yaml.j2",
    "bob/discovery/decide.py",
    "bob/discovery/targets.py",
    "bob/discovery/writing.py",
    "bob/discovery/zones.py",
    "bob/diskimages/writing.py",
    "bob/environments/workstation.py",
    "bob/offline",
    "bob/sandbox",
    "bob/services/deploy/run.py",
    "bob/services/outages.py",
    "bob/support",
    "bob/toolchain/bundle/requirements.lock",
    "bob/toolchain/display.py",
    "bob/toolchain/modules",
    "bob/tunnels/sites.py",
    "bob/upkeep/backup/run.py",
    "bob/upkeep/recover/run.py",
    "bob/upkeep/recover/steps.py",
    "bob/upkeep/recover/survey.py",
    "bob/upkeep/reset",
    "bob/upkeep/upgrade/plan.py",
    "bob/upkeep/upgrade/progress.py",
    "bob/upkeep/upgrade/stage.py",
    "bob/verify/decide.py",
    "bob/verify/guest.py",
    "bob/verify/run.py",
    "bob/verify/vlans.py",
    "bob/vms/exporting.py",
    "healthcheck/doctor/render.py",
)
# Not needed on nodes: `rich` and `typer` serve the command line; `charset-normalizer` guesses
# encodings and takes 3 MB of memory; `pycparser` is only for compiling with cffi; `pip` downloads
# programs and libraries for hosts; `pbr` needs `setuptools` only to build packages;
# only the tests use urllib3 with `pysocks`.
UNUSED_LIBRARIES = frozenset(
    {
        "rich",
        "typer",
        "charset-normalizer",
        "pip",
        "pycparser",
        "setuptools",
        "tzdata",
        "pysocks",
    }
)
UNUSED_FILES = re.compile(
    r"(^|/)(tests?|testing|__pycache__)/|\.(pyi|pyx|pxd|c|h|js|typed|completion|dist-info/.*)$"
    r"|^zstandard/(_cffi|backend_cffi)"  # only the C backend is used
    r"|^pydantic/(v1/|mypy\.py)"  # the legacy API and the mypy plugin
    # Only IPMI's session layer is used; Redfish imports one of the vendor modules.
    r"|^pyghmi/(cmd/|ipmi/(?!private/|(oem/(lenovo/)?)?__init__|oem/lenovo/config))"
    r"|^(apprise/cli|segno/(cli|helpers)|acme/standalone)\.py|^(pbr/(cmd|hooks)|openstack/(fixture|test))/"
    r"|^anyio/(_backends/_trio|pytest_plugin)|^dateutil/zoneinfo/.*gz$|^pbr/(git|packaging|util)\.py"
    r"|^wrapt/_wrappers\."  # an optional accelerator
    # InfluxDB is written synchronously, and hosts run Linux.
    r"|^reactivex/operators/(_[a-z]|connectable/)|^influxdb_client/(_async/|client/\w+_async\.py)"
    r"|^psutil/_ps(aix|bsd|osx|sunos|windows)|^platformdirs/(android|macos|windows)"
    r"|^keystoneauth1/fixture/|^dogpile/cache/backends/(memcached|redis|valkey)"
    r"|^uvicorn/protocols/(websockets/|http/httptools)"  # the web console uses neither
    r"|^apprise/(assets|i18n)/"  # icons and translations
    r"|^markdown/extensions/(?!__init__|attr_list|codehilite|fenced_code|nl2br|tables)"  # Apprise's
    r"|^pyghmi/ipmi/private/(serversession|simplesession|spd)|^fastapi/\.agents/"
    r"|^keystoneauth1/extras/|^click/(_winconsole|shell_completion|testing)"
    r"|^pyVmomi/_typeinfo_(eam|pbm|sms|vsanhealth|vslm)|^pyVim/sso|^vsan"  # other VMware APIs
    r"|^pbr/(setupcfg|_compat/(command|easy_install))"
    r"|^cffi/|^\.\."  # scripts, and all of cffi except its extension
)

LOCK = Path(__file__).with_name("requirements.lock")
# Wheel platform tags that work on all supported systems: glibc 2.36 (Debian 12) and older.
GLIBC = [f"manylinux_2_{minor}" for minor in range(36, 16, -1)] + ["manylinux2014", "linux"]
SECONDS = 600.0
REQUIREMENT = re.compile(r"^(?P<name>[a-z0-9-]+)==\S+(?: \\\n +--hash=\S+)+", re.MULTILINE)
LOCKED = re.compile(r"^([a-z0-9-]+)==(\S+).*\n((?: .*\n)*)", re.MULTILINE)
EXTENSION = re.compile(r"\.cpython-3([0-9]+)-[\w-]+\.so$")
PORTABLE = re.compile(rf"^Tag: .*-(any|({'|'.join(GLIBC[:-1])})_\w+)$", re.MULTILINE)
VIA = re.compile(r"# (?:via)? +([a-z0-9-]+)$", re.MULTILINE)
CURE = (
    "Give pip access to a package index (https_proxy, PIP_INDEX_URL), or use an offline bundle "
    "(bob bundle)."
)


@dataclass(frozen=True)
class Entry:
    """A file of the bundle: its relative path, its source, and its SHA-256 in hex."""

    place: str
    source: Path
    sha256: str

    def __str__(self) -> str:
        return f"{self.place} {self.sha256}"


def own_files(packages: Iterable[str] = OWN) -> Iterator[Entry]:
    """Yield the files of Bob's own packages that nodes need, wherever they are installed."""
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


def locked(root: str = "bob", unused: frozenset[str] = UNUSED_LIBRARIES) -> dict[str, str]:
    """Return the locked versions of `root`'s transitive dependencies, except the `unused` ones."""
    entries = {name: (version, rest) for name, version, rest in LOCKED.findall(LOCK.read_text())}
    needed_by = {name: set(VIA.findall(rest)) for name, (_, rest) in entries.items()}
    found: set[str] = set()
    pending = set(_requirements(distribution(root))) - unused
    while pending:
        found |= pending
        pending = {name for name, users in needed_by.items() if users & pending} - found - unused
    pins(found)
    return {name: entries[name][0] for name in sorted(found)}


def libraries(
    root: str = "bob", unused: frozenset[str] = UNUSED_LIBRARIES
) -> dict[str, Distribution]:
    """Return the `locked` libraries that are installed locally at the locked version.

    One that was compiled here, or for a newer glibc than the hosts', does not count.
    """
    found = {}
    for name, version in locked(root, unused).items():
        with suppress(PackageNotFoundError):
            library = distribution(name)
            if library.version == version and PORTABLE.search(library.read_text("WHEEL") or ""):
                found[name] = library
    return found


def _requirements(library: Distribution) -> Iterator[str]:
    for line in library.requires or ():
        requirement, _, condition = line.partition(";")
        if "extra" not in condition and (name := re.match(r"[A-Za-z0-9._-]+", requirement)):
            yield re.sub(r"[-_.]+", "-", name[0]).lower()


def library_files(library: Distribution, python: str = "") -> Iterator[Entry]:
    """Yield a library's files that nodes use. Raises `Permanent` if it has no RECORD.

    With `python`, skip extensions for other versions: the Debian package has several.
    """
    if library.files is None:
        name = library.metadata["Name"]
        raise Permanent(
            f"{name} was installed without a record of its files",
            cure=f"Reinstall it with pip: pip install --force-reinstall {name}",
        )
    for file in library.files:
        place = file.as_posix()
        built_for = EXTENSION.search(place)
        if not is_used(place) or (python and built_for and f"3.{built_for[1]}" != python):
            continue
        source = Path(str(file.locate()))
        if file.hash is not None and file.hash.mode == "sha256":
            padded = file.hash.value + "=" * (-len(file.hash.value) % 4)
            yield Entry(place, source, base64.urlsafe_b64decode(padded).hex())
        elif source.is_file():
            yield Entry(place, source, hashlib.sha256(source.read_bytes()).hexdigest())


def labels(library: Distribution) -> Iterator[tuple[str, bytes]]:
    """Yield path and content of the minimal dist-info files: version and entry points."""
    place, text = metadata(library.metadata["Name"], library.version)
    yield place, text
    if plugins := library.read_text("entry_points.txt"):
        yield str(PurePosixPath(place).with_name("entry_points.txt")), plugins.encode()


def metadata(name: str, version: str) -> tuple[str, bytes]:
    """Return path and content of a minimal METADATA file."""
    text = f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n"
    return f"{re.sub(r'[-_.]+', '_', name)}-{version}.dist-info/METADATA", text.encode()


def is_used(place: str) -> bool:
    """Whether a file of a library, by its path in site-packages, is used on a node."""
    return not UNUSED_FILES.search(place)


def digest_of(lines: Iterable[str]) -> str:
    """Return the SHA-256 of these lines, independent of their order."""
    return hashlib.sha256("\n".join(sorted(lines)).encode()).hexdigest()


def pins(names: Iterable[str]) -> list[str]:
    """Return each library's pip requirement from the lock file, with version and hashes."""
    found = {match["name"]: match[0] for match in REQUIREMENT.finditer(LOCK.read_text())}
    if missing := [name for name in names if name not in found]:
        raise Permanent(f"{LOCK} does not list {', '.join(missing)}", cure=CURE)
    return [found[name] for name in names]


def downloaded(work: Path) -> Iterable[Distribution]:
    """Return the libraries that `download` has installed below `work`."""
    return distributions(path=[str(work / "site")])


def download(work: Path, pinned: Iterable[str], python: str, machine: str) -> list[Entry]:
    """Install the libraries below `work`, verified against their pins. Raises `Permanent`.

    They come from an offline bundle if one has them, otherwise from pip's index.
    """
    pinned, site = list(pinned), work / "site"
    places = (each / wheels_place(pinned, python, machine) for each in paths.bundles())
    links = [f"--find-links={each}" for each in places if each.is_dir()]
    source = ["--no-index", *links] if links else []
    _pip(["install", "--no-compile", f"--target={site}", *source], work, pinned, python, machine)
    files = (file for file in site.rglob("*") if file.is_file())
    entries = (Entry(file.relative_to(site).as_posix(), file, "") for file in files)
    return [entry for entry in entries if is_used(entry.place)]


def wheels_place(pinned: Iterable[str], python: str, machine: str) -> str:
    """Return the directory of these libraries' wheels within an offline bundle."""
    return f"wheels/{python}-{machine}-{digest_of(pinned)[:16]}"


def download_wheels(work: Path, pinned: Sequence[str], python: str, machine: str) -> None:
    """Download the wheels to their `wheels_place` below `work`. Raises `Permanent`."""
    target = work / wheels_place(pinned, python, machine)
    _pip(["download", f"--dest={target}"], work, pinned, python, machine)


def _pip(words: list[str], work: Path, pinned: Iterable[str], python: str, machine: str) -> None:
    wanted = work / "wanted.txt"
    wanted.write_text("\n".join(pinned) + "\n")
    command: list[str | Path] = [
        sys.executable, "-m", "pip", *words, "--quiet", "--disable-pip-version-check",
        "--no-deps", "--only-binary=:all:", "--require-hashes",
        "--implementation", "cp", "--python-version", python,
        *(f"--platform={glibc}_{machine}" for glibc in GLIBC),
        "--requirement", wanted,
    ]  # fmt: skip
    try:
        Children().run(command, seconds=SECONDS)
    except ChildFailed as error:
        raise Permanent(
            f"cannot download Bob's libraries for Python {python} on {machine}: {error}", cure=CURE
        ) from error
