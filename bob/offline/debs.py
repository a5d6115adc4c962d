"""Downloads the hosts' Debian packages with their dependencies, and indexes them for apt."""

from __future__ import annotations

import re
import tarfile
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from bob.errors import UsageError
from bob.host_packages import own_packages
from bob.machine import apt
from bob.machine.debian import Debian
from bob.machine.programs import run
from bob.provision.host.repository import ARCHIVE, INDEX
from bob.services.catalogue import Catalogue
from bob.toolchain.cache import sha256_of

# A newer library forces upgrades of installed packages from the same source, so these come along.
BASE_SYSTEM = (
    "?priority(required)",
    "?priority(important)",
    "?priority(standard)",
    "libnss-myhostname",
    "libnss-resolve",
    "libnss-systemd",
    "openssh-server",
    "python3-venv",
    "systemd-resolved",
    "systemd-timesyncd",
)
_NAME = re.compile(r"[a-z0-9][a-z0-9.+-]*[a-z0-9+]")
DOWNLOAD_SECONDS = 4 * 3600.0


def wanted(catalogue: Catalogue, more: Sequence[str] = ()) -> tuple[str, ...]:
    """List all packages that Bob may install on a host. Raises `UsageError` for a bad name."""
    for name in more:
        if not _NAME.fullmatch(name):
            raise UsageError(f"{name!r} is not a package name", cure="Repeat --package for each.")
    return tuple(sorted(own_packages(catalogue).union(more)))


def download(release: Debian, names: Sequence[str], work: Path) -> list[Path]:
    """Download packages into an empty directory. apt checks the mirror's signature."""
    keys = apt.keyring(work / "keys.gpg")
    options = [*apt.private(work, apt.source_lines(release.codename, keys=keys)), "--quiet"]
    cure = "Check the package names, and that the Debian mirror can be reached."
    get = partial(run, "apt-get", *options, cure=cure, seconds=DOWNLOAD_SECONDS)
    get("--error-on=any", "update")
    for group in ((*names, *release.split_off), BASE_SYSTEM):  # chrony conflicts with timesyncd
        get("--yes", "--download-only", "--no-install-recommends", "install", *group)
    return sorted((work / "cache/archives").glob("*.deb"))


def write_repository(packages: Sequence[Path], directory: Path) -> None:
    """Write the index, and a tar archive of the packages with the index last."""
    directory.mkdir(parents=True)
    stanzas = []
    with tarfile.open(directory / ARCHIVE, "w") as archive:
        for package in packages:
            name = package.name.replace("%3a", "-")  # apt would decode an epoch's colon
            archive.add(package, name, filter=_readable)
            fields = run("dpkg-deb", "--field", str(package)).rstrip("\n")
            size, digest = package.stat().st_size, sha256_of(package)
            stanzas.append(f"{fields}\nFilename: ./{name}\nSize: {size}\nSHA256: {digest}\n")
        (directory / INDEX).write_text("\n".join(stanzas), encoding="utf-8")
        archive.add(directory / INDEX, INDEX, filter=_readable)


def _readable(entry: tarfile.TarInfo) -> tarfile.TarInfo:
    entry.mode = 0o644  # for apt's own user
    return entry
