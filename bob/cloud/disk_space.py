"""Checks that the hosts' system disks can hold a new cloud."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from bob.clients.ssh import Fleet, Host
from bob.operations.kind import SafetyCheck
from bob.units import GB

LOW_DISK = "low-disk"
DOCKER, OWN = "/var/lib/docker", "/var/lib/bob"
# Docker's directory holds the unpacked images. Bob's holds the registry, the compute image, MariaDB
# with Galera's cache, and the 2 GB that RabbitMQ requires to be free.
NEEDS = {DOCKER: 3 * GB, OWN: 5 * GB}
BUILD = 4 * GB  # extra space in Docker's directory on the host that builds the images

Space = Mapping[str, tuple[str, int]]
"""By directory, the mount point and its free bytes."""


def look(host: Host) -> Space:
    """Measure a host's free space. Errors from `Host.run` propagate."""
    script = f"for d in {' '.join(NEEDS)}; do [ -d $d ] || d=/var/lib; df -Pk $d | tail -1; done"
    rows = [line.split() for line in host.run(script).stdout.splitlines()]
    return {place: (row[-1], int(row[3]) * 1024) for place, row in zip(NEEDS, rows, strict=True)}


def judge(hosts: Mapping[str, Space], *, builds: bool) -> Iterator[SafetyCheck]:
    """Yield a single safety check that lists all file systems with too little space.

    With `builds`, every host also needs room to build images, since any of them may be chosen.
    """
    short = []
    for name, space in sorted(hosts.items()):
        for mount, free in dict(space.values()).items():
            places = [place for place, (its, _) in space.items() if its == mount]
            need = sum(NEEDS[each] for each in places) + BUILD * (builds and DOCKER in places)
            if free < need:
                short.append(f"{name} has {free / GB:.1f} of {need / GB:g} GB free in {mount}")
    if short:
        reason = f"the cloud would not fit: {', '.join(short)}"
        yield SafetyCheck(LOW_DISK, reason, "Free some space, or enlarge that file system.")


def check(fleet: Fleet, *, builds: bool) -> list[SafetyCheck]:
    """Check the free space on all reachable hosts."""
    return list(judge(fleet.attempt(look)[0], builds=builds))
