"""What a cluster may be asked to be. Each rule raises `UsageError`. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from ipaddress import IPv4Network

from bob.errors import UsageError
from bob.project_services.k8s.records import Cluster, Release, Spec, ordered
from bob.project_services.k8s.workers import PREFIX

MOST_WORKERS, OF_A_PROJECT, LEAST_MEMORY, LEAST_DISK = 100, 5, 1024, 5
OLDEST, NEWEST = 33, 37  # minor versions; 1.38 drops Debian 13's containerd
NAME = re.compile(r"[a-z]([a-z0-9-]{0,30}[a-z0-9])?")
MIRROR = re.compile(r"https?://[A-Za-z0-9.-]+(:[0-9]{1,5})?(/[A-Za-z0-9._/-]*)?")
PRIVATE = [*map(IPv4Network, ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10"))]
DEFAULTS = {
    "pods": [
        *(f"10.{each}.0.0/16" for each in range(244, 254)),
        *(f"172.{e}.0.0/16" for e in range(24, 32)),
    ],
    "services": ["10.96.0.0/16", "10.97.0.0/16", "172.23.0.0/16"],
}


def check_version(version: str) -> None:
    """Refuse a version that this Bob cannot run."""
    parts = re.fullmatch(r"1\.([0-9]{2})\.(0|[1-9][0-9]?)", version)
    if not parts or not OLDEST <= int(parts[1]) <= NEWEST:
        cure = f"Give one from 1.{OLDEST} to 1.{NEWEST}, like 1.{NEWEST}.2."
        raise UsageError(f"Bob cannot run Kubernetes {version!r}", cure=cure)


def check_new(name: str, mirror: str, memory: int, disk: int) -> None:
    """Check a new cluster's name and workers."""
    if not NAME.fullmatch(name):
        cure = "Use up to 32 lowercase letters, digits and inner hyphens, starting with a letter."
        raise UsageError(f"{name!r} is not a valid name", cure=cure)
    if mirror and not MIRROR.fullmatch(mirror):
        raise UsageError("--mirror is not a plain URL", cure="Like: https://registry.example.org")
    if memory < LEAST_MEMORY or disk < LEAST_DISK:
        cure = f"Give at least --memory {LEAST_MEMORY // 1024}GB --disk {LEAST_DISK}GB."
        raise UsageError("these workers would be too small", cure=cure)


def choose_range(kind: str, given: str, taken: Mapping[str, str]) -> str:
    """Return the range of `pods` or `services`. `taken` maps ranges to what uses them."""

    def clash(text: str) -> str:
        return next((e for e in taken if IPv4Network(e).overlaps(IPv4Network(text))), "")

    free = next((each for each in DEFAULTS[kind] if not clash(each)), "")
    cure = f"Choose another, like: --{kind} {free or 'RANGE'}"
    try:
        wanted = IPv4Network(given or free or DEFAULTS[kind][0])
    except ValueError as error:
        raise UsageError(f"--{kind}: {error}", cure=cure) from None
    if not (16 <= wanted.prefixlen <= PREFIX and any(map(wanted.subnet_of, PRIVATE))):
        raise UsageError(f"--{kind} must be a private range from /16 to /{PREFIX}", cure=cure)
    if other := clash(str(wanted)):
        raise UsageError(f"--{kind} {wanted} overlaps {other}, {taken[other]}", cure=cure)
    return str(wanted)


def check_room(spec: Spec) -> None:
    """Refuse more workers than the pod range holds. An upgrade needs room for one more."""
    if spec.workers > (most := 2 ** (PREFIX - IPv4Network(spec.pods).prefixlen) - 1):
        cure = f"Each takes a /{PREFIX}, and one more stays free."
        raise UsageError(f"the pod range {spec.pods} holds {most} workers", cure=cure)


def check_beside(spec: Spec, others: Sequence[Spec]) -> None:
    """Refuse a new cluster that does not fit with the others of its project."""
    if any(each.name == spec.name for each in others):
        raise UsageError(f"the cluster {spec.name} already exists", cure="See: bob k8s ls")
    if len(others) >= OF_A_PROJECT:
        raise UsageError(
            f"a project can have {OF_A_PROJECT} clusters", cure="Remove one: bob k8s rm"
        )
    choose_range("pods", spec.pods, {each.pods: f"the pods of {each.name}" for each in others})
    check_room(spec)


def choose_release(offered: Sequence[Release], version: str) -> Release:
    """Return the newest release of a version like 1.34 or 1.34.3, or of all."""
    if not offered:
        cure = "The operator adds that by: bob deploy k8s"
        raise UsageError("this cloud has no Kubernetes", cure=cure)
    start = version and f"{version.removeprefix('v')}."
    if not (found := [each for each in offered if f"{each.version}.".startswith(start)]):
        known = ", ".join(each.version for each in offered)
        cure = f"Available: {known}. The operator adds more by: bob k8s offer"
        raise UsageError(f"Kubernetes {version!r} is not on offer", cure=cure)
    return found[-1]


def choose_upgrade(cluster: Cluster, offered: Sequence[Release], version: str) -> Release:
    """Return the release to upgrade to; by default, the newest that is one step away."""
    spec, state, now = cluster.spec, cluster.state, ordered(cluster.spec.release.version)
    near = [each for each in offered if ordered(each.version)[1] <= now[1] + 1]
    found = choose_release(offered if version or not near else near, version)
    if (new := ordered(found.version)) < now:
        raise UsageError(f"{spec.name} runs {spec.release.version}, and cannot be downgraded")
    if new[1] > now[1] + 1:
        what = f"{found.version} would skip a minor version after {spec.release.version}"
        raise UsageError(what, cure=f"Upgrade to 1.{now[1] + 1} first.")
    in_use = {*(each.image for each in state.members), *(each.disk for each in state.workers)}
    if new[1] > now[1] and in_use - {spec.release.image, spec.release.disk}:
        raise UsageError(
            f"the upgrade to {spec.release.version} is not finished", cure="See: bob k8s ls"
        )
    return found


def named(clusters: Sequence[Cluster], name: str, *, removed: bool = False) -> Cluster:
    """Return the cluster of this name or id. One that is being `removed` counts only if asked."""
    for each in (e for e in clusters if name in (e.spec.name, e.spec.id)):
        if each.spec.removing and not removed:
            raise UsageError(f"{each.spec.name} is being removed")
        return each
    known = ", ".join(each.spec.name for each in clusters) or "none"
    raise UsageError(f"the project has no cluster {name!r}", cure=f"Available: {known}.")
