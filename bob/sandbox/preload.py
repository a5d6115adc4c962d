"""Cached layers with what each host of a cloud would otherwise install and unpack for itself."""

from __future__ import annotations

import hashlib
from functools import partial
from pathlib import Path
from typing import IO

from bob import paths
from bob.images import building, pushing, store
from bob.images.manifest import Image
from bob.images.model import Recipe
from bob.images.recipes import Recipes
from bob.machine.caching import Say, build_once
from bob.machine.programs import run
from bob.toolchain.children import Children

PACKAGES = (
    "ceph-common", "ceph-mgr", "ceph-mon", "ceph-osd", "influxdb", "ipmitool",
    "libvirt-daemon-system", "ovmf", "python3-rbd", "qemu-block-extra", "qemu-utils", "restic",
    "smartmontools", "swtpm-tools",
)  # fmt: skip
# Masked here, because Bob only masks these units when it installs the packages itself.
MASKED = (
    "ceph-crash.service",
    "influxdb.service",
    "ipmievd.service",
    "nvmf-autoconnect.service",
    "smartmontools.service",
)
DISABLED = ("libvirt-guests.service",)
COMPUTE = "compute"
COMPUTE_ROOTS, ROOT_NAME_LENGTH = "var/lib/bob/compute/root", 40  # see jobs/compute/unpack.sh


def home() -> Path:
    """Return the directory of these layers."""
    return paths.cache_dir() / "preload"


def ensure(image: Path, release: str, say: Say) -> list[Path]:
    """Build the layers for a host image if they are missing; return them, the highest first.

    One has the packages. The other has the unpacked compute image, if this machine has built it.
    """
    key = hashlib.sha256(repr((str(image), PACKAGES, MASKED, DISABLED)).encode()).hexdigest()[:16]
    install = partial(_install, image=image, release=release, say=say)
    layers = [build_once(home() / "packages" / key, install, say) / store.DIFF]
    if store.built((recipes := Recipes()).chain(COMPUTE)):
        compute = pushing.image(recipes, COMPUTE)
        unpack = partial(_unpack, image=compute, say=say)
        layers.insert(0, build_once(home() / COMPUTE / _root_name(compute), unpack, say))
    return layers


def _install(folder: Path, _: IO[str], *, image: Path, release: str, say: Say) -> None:
    say("installing the hypervisor and Ceph for all hosts, about two minutes")
    etc = folder / store.DIFF / "etc"
    etc.mkdir(parents=True)
    (etc / "resolv.conf").touch()  # a mount point for the build; each host has its own
    recipe = Recipe(name="sandbox", title="Sandbox host", debian=release, packages=PACKAGES)
    builder = building.layering_for([release], Children(), fresh=False, say=say)
    builder.install_over(image, recipe, release, folder)
    (etc / "resolv.conf").unlink()
    for unit in MASKED:
        (etc / "systemd/system" / unit).symlink_to("/dev/null")
    for link in etc.glob("systemd/system/*.wants/*"):
        if link.name in DISABLED:
            link.unlink()


def _root_name(image: Image) -> str:
    return image.digest[-ROOT_NAME_LENGTH:]


def _unpack(folder: Path, lock: IO[str], *, image: Image, say: Say) -> None:
    say("unpacking the compute image for all hosts")
    root, merged = folder / COMPUTE_ROOTS / _root_name(image), folder / "merged"
    root.mkdir(parents=True)
    merged.mkdir()
    lower = ":".join(str(layer.diff) for layer in reversed(image.layers))
    script = 'mount -t overlay -o "lowerdir=$0" overlay "$1" && cp -a "$1/." "$2"'
    argv = "unshare", "--mount", "sh", "-c", script, lower, str(merged), str(root)
    run(*argv, keep_open=[lock.fileno()])
    merged.rmdir()
