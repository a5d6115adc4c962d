"""Copies the Debian packages of an offline bundle to hosts, as a local apt repository.

Each host has its own copy, so the robot can install packages without the workstation or a package
server.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path

from bob.clients.ssh import Fleet, Host
from bob.errors import PreflightRefused
from bob.provision.host.packages import REPOSITORY, NotInstallable
from bob.provision.host_report import HostReport

INDEX, ARCHIVE = "Packages", "repository.tar"
CHUNK = 2**20
COPY_SECONDS = 4 * 3600.0  # many hosts share one link
_STATE = f"df -Pk /var/cache | awk 'NR == 2 {{ print $4 }}'; cat {REPOSITORY}/*/{INDEX} | sha256sum"
# apt verifies each package against the index. An interrupted copy never gets the final name.
_UNPACK = (
    "set -e; umask 022; r={root}; rm -rf $r.new; mkdir -p $r.new/{version}; "
    'trap "rm -rf $r.new" 0; '
    "tar -xomC $r.new/{version}; test -s $r.new/{version}/{index}; sync -f $r.new; rm -rf $r; "
    "mv $r.new $r"
)


def place(version: str) -> str:
    """Return the directory of a Debian version's packages within a bundle."""
    return f"debian/{version}"


def index_for(bundle: Path, report: HostReport) -> Path:
    """Return the package index for a host. Raises `NotInstallable` if the bundle has none."""
    version = report.os.rpartition(" ")[2]
    index = bundle / place(version) / INDEX
    if not version.isdigit() or not index.is_file():
        raise NotInstallable(
            f"{report.name}: the bundle has no packages for {report.os}",
            cure=f"write one that has: bob bundle FILE --debian {version}",
        )
    return index


def has_copy(host: Host, index: Path) -> bool:
    """Whether a host has this repository. Raises `PreflightRefused` if it has no room for it."""
    free, digest, *_ = host.run(_STATE).stdout.split()
    if digest == hashlib.sha256(index.read_bytes()).hexdigest():
        return True
    if (size := index.with_name(ARCHIVE).stat().st_size) > int(free) * 1024:
        raise PreflightRefused(
            f"{host.name}: the bundle's packages need {size // 10**6} MB in /var/cache",
            cure="free some disk space there",
        )
    return False


def copy(
    fleet: Fleet, reports: Mapping[str, HostReport], bundle: Path, say: Callable[[str], None]
) -> None:
    """Copy the bundle's packages to each host that does not have them yet."""
    indexes = {name: index_for(bundle, report) for name, report in reports.items()}

    def send(host: Host) -> None:
        if has_copy(host, index := indexes[host.name]):
            return
        say(f"{host.name}: copying the bundle's packages")
        command = _UNPACK.format(root=REPOSITORY, version=index.parent.name, index=INDEX)
        with index.with_name(ARCHIVE).open("rb") as archive:
            host.feed(command, iter(partial(archive.read, CHUNK), b""), timeout=COPY_SECONDS)

    fleet.each(send, reports)
