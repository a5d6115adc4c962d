"""Unpacks a bundle into the workstation's cache, and remembers which cluster uses it.

Binaries, wheels and images are then found there by the code that would download or build them.
"""

from __future__ import annotations

import platform
import shutil
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

from bob import paths
from bob.clients.ssh import make_fleet
from bob.errors import BobError, UsageError
from bob.images import store
from bob.images.recipes import Recipes
from bob.machine import debian
from bob.machine.caching import Say, build_once
from bob.offline import archive
from bob.offline.archive import Manifest
from bob.provision import host_report
from bob.provision.host import repository
from bob.services.catalogue import own_catalogue
from bob.state.operator_context import Context
from bob.toolchain.bundle import content

RECORD = "bundle"  # in a cluster's directory: the name of its bundle in the cache


def unpack(file: Path) -> Path:
    """Verify a bundle, and unpack it unless the cache has it. Raises `UsageError`."""
    manifest = archive.manifest_of(file)
    if manifest.machine != platform.machine():
        raise UsageError(
            f"{file} is for {manifest.machine}, but this machine is {platform.machine()}",
            cure="Write the bundle on a machine with the hosts' architecture.",
        )

    def check(directory: Path) -> None:
        if missing := next(_missing(manifest, directory), ""):
            raise UsageError(
                f"{file} was written by another version of Bob: it lacks {missing}",
                cure="Write the bundle with the version that uses it.",
            )

    def extract(directory: Path, _: object) -> None:
        archive.verify(file, directory)
        check(directory)

    target = paths.bundles_dir() / f"{manifest.created}-{manifest.digest[:16]}"
    if target.is_dir():
        archive.verify(file)
        check(target)
    return build_once(target, extract, lambda _: None)


def _missing(manifest: Manifest, directory: Path) -> Iterator[str]:
    from bob.offline import debs  # lazy: pulls in Ceph's steps, unused by an online `bob init`

    pinned = content.pins(content.locked())
    for release in map(debian.named, manifest.debian):
        if not (
            directory / content.wheels_place(pinned, release.python, manifest.machine)
        ).is_dir():
            yield "the current Python libraries"
    yield from (name for name in debs.wanted(own_catalogue()) if name not in manifest.packages)
    recipes = Recipes(release=manifest.release)
    for name in manifest.images:
        if not store.built(recipes.chain(name), directory):
            yield f"the current image {name}"


def assign(cluster: str, bundle: Path) -> None:
    """Assign a bundle to the cluster, and delete its previous one if no cluster uses that."""
    record = paths.cluster_dir(cluster) / RECORD
    previous = paths.read_private(record)
    paths.write_private(record, bundle.name.encode())
    used = {each.read_bytes() for each in record.parents[1].glob(f"*/{RECORD}")}
    for each in paths.bundles():
        if each.name.encode() == previous and previous not in used:
            shutil.rmtree(each)


def assigned(cluster: str) -> Path | None:
    """Return the cluster's bundle, if it has one. Raises `UsageError` if the cache lacks it."""
    record = paths.cluster_dir(cluster) / RECORD
    if not (name := paths.read_private(record)):
        return None
    if not (bundle := paths.bundles_dir() / name.decode()).is_dir():
        raise UsageError(
            f"{cluster} was installed from an offline bundle, which this machine's cache lacks",
            cure=f"Load it: bob bundle FILE --use. Or, if there is a mirror now, delete {record}.",
        )
    return bundle


def images(cluster: str, recipes: Recipes) -> list[str]:
    """List the images in the cluster's bundle; none if it has no bundle."""
    bundle = assigned(cluster)
    return [name for name in recipes.names() if bundle and store.built(recipes.chain(name), bundle)]


def distribute(context: Context, bundle: Path, say: Say) -> dict[str, BobError]:
    """Switch a cluster to a bundle and copy its packages. Returns the unreachable hosts."""
    with closing(make_fleet(context.inventory(), context.folder)) as fleet:
        reports, unreachable = fleet.attempt(host_report.gather)
        repository.copy(fleet, reports, bundle, say)
    assign(context.cluster, bundle)
    return unreachable
