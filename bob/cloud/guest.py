"""Builds a cloud's first guest image: a small Debian disk, from packages like Bob's other images.

The result is `<cache>/images/disks/<name><version>-<key>/disk.qcow2`.

No loop device is needed: the file system is created already populated, and GRUB's two stages are
written directly to the MBR and the sectors after it.
"""

from __future__ import annotations

import hashlib
import os
import shutil
import struct
from collections.abc import Sequence
from functools import partial
from importlib import resources
from pathlib import Path
from typing import IO

from bob import paths
from bob.errors import Permanent, PreflightRefused
from bob.images import building, store
from bob.images.model import Recipe
from bob.images.recipes import Recipes
from bob.images.store import Layer
from bob.machine import apt
from bob.machine.caching import Say, build_once
from bob.toolchain.children import ChildFailed, Children

NAME = "debian"
USER = "debian"
LATEST, FORMER = "13", "12"
PROPERTIES = {
    "os_distro": "debian",
    "os_version": LATEST,
    "os_admin_user": USER,
    "architecture": "x86_64",
    # On a modern machine type, the cloud kernel sees the config drive only on SCSI.
    "hw_cdrom_bus": "scsi",
    "hw_scsi_model": "virtio-scsi",
    "hw_qemu_guest_agent": "yes",
    "hw_watchdog_action": "pause",
}
FINISHED = "finished-packets"  # VM metadata key that turns checksum offload off; see guest.sh
KERNEL, OLD_KERNEL = "linux-image-6.12-cloud-amd64", "linux-image-cloud-amd64"
DISK = "disk.qcow2"
SCRIPT = "guest.sh"
SECONDS = 900.0  # takes a minute on an idle machine
SECTOR = 512
FIRST = 2048  # the partition's first sector, as is conventional
_LINUX, _ACTIVE = 0x83, 0x80
_NO_CYLINDERS = b"\xfe\xff\xff"
_TABLE = 446  # offset of the partition table in the MBR
PROGRAMS = {"debootstrap": "debootstrap", "mke2fs": "e2fsprogs", "qemu-img": "qemu-utils"}


def cached(version: str = LATEST) -> Path | None:
    """Return this Debian version's disk from the local cache or a bundle, or None."""
    layers = store.built(_recipes(version).chain(NAME))
    own = [_folder(layers, version) / DISK] if layers else []
    bundled = (each / bundled_place(version) for each in paths.bundles())
    return next(filter(Path.is_file, (*own, *bundled)), None)


def bundled_place(version: str = LATEST) -> str:
    """Return the path of the disk within an offline bundle."""
    return f"disks/{NAME}{version}.qcow2"


def ensure(say: Say, version: str = LATEST) -> Path:
    """Return the disk, building it if needed. Raises `PreflightRefused` or `Permanent`."""
    return cached(version) or build(say, version)


def build(say: Say, version: str = LATEST, *, fresh: bool = False) -> Path:
    """Build the disk in the cache. With `fresh`, it gets the newest packages."""
    return build_from(_recipes(version), NAME, say, version, fresh=fresh)


def build_from(recipes: Recipes, name: str, say: Say, version: str = "", *, fresh: bool) -> Path:
    """Build a disk from the recipe `debian`, or from one on top of it."""
    check()
    layers = building.build(recipes, [name], fresh=fresh, say=say)
    target, release = _folder(layers, version), str(recipes.recipe(NAME).debian)
    make = partial(_make, layers=layers, release=release, say=say)
    build_once(target, make, lambda text: say(f"{name}: {text}"))
    for older in {*target.parent.glob(f"{name}{version}-*"), *target.parent.glob(f"{name}-*")}:
        if older != target:
            shutil.rmtree(older, ignore_errors=True)
    return target / DISK


class _Former(Recipes):
    """Debian 12 recipes. Prefers the security updates' kernel, which has the watchdog driver."""

    def recipe(self, name: str) -> Recipe:
        found = super().recipe(name)
        kernel = KERNEL if apt.security_mirror() else OLD_KERNEL
        packages = tuple(kernel if each == OLD_KERNEL else each for each in found.packages)
        return found.model_copy(update={"debian": "bookworm", "packages": packages})


def _recipes(version: str = LATEST) -> Recipes:
    return (_Former if version == FORMER else Recipes)(resources.files("images") / "disks")


def _folder(layers: Sequence[Layer], version: str) -> Path:
    made_of = " ".join([*(each.packed.digest for each in layers), _script()])
    key = hashlib.sha256(made_of.encode()).hexdigest()[:16]
    return store.home() / "disks" / f"{layers[-1].name}{version}-{key}"


def _script() -> str:
    return (resources.files("bob.cloud") / SCRIPT).read_text(encoding="utf-8")


def check() -> None:
    """Raise `PreflightRefused` unless this machine can build the disk."""
    building.check()
    path = f"{os.environ.get('PATH', '')}:/usr/sbin:/sbin"
    if missing := [p for name, p in PROGRAMS.items() if not shutil.which(name, path=path)]:
        raise PreflightRefused(
            f"building the VM image needs these packages: {', '.join(missing)}",
            cure=f"apt-get update && apt-get install --yes {' '.join(missing)}",
        )


def _make(folder: Path, _: IO[str], *, layers: Sequence[Layer], release: str, say: Say) -> None:
    say(f"{layers[-1].name}: building a bootable disk image")
    parts = {name: folder / name.lower() for name in ("ROOT", "UPPER", "WORK")}
    for part in parts.values():
        part.mkdir()
    raw = folder / "disk.raw"
    environment = {
        **apt.chroot_environment(),
        **{name: str(part) for name, part in parts.items()},
        "LOWER": ":".join(str(each.diff) for each in reversed(layers)),
        "RAW": str(raw),
        "RELEASE": release,
        "LOGIN": USER,
        "FINISHED": FINISHED,
    }
    children = Children()
    namespaces = ("unshare", "--mount", "--pid", "--fork", "--kill-child")
    try:
        children.run([*namespaces, "sh", "-c", _script()], seconds=SECONDS, env=environment)
        work = parts["WORK"]
        make_bootable(raw, (work / "boot.img").read_bytes(), (work / "core.img").read_bytes())
        convert = ("qemu-img", "convert", "-O", "qcow2", "-c", "-o", "compression_type=zstd")
        children.run([*convert, str(raw), str(folder / DISK)], seconds=SECONDS)
    except ChildFailed as error:
        raise Permanent(f"cannot build the disk image {NAME}: {error.message}") from error
    for part in parts.values():
        shutil.rmtree(part)
    raw.unlink()


def make_bootable(disk: Path, first: bytes, second: bytes) -> None:
    """Write GRUB and a one-partition table. `first` is the boot sector, which loads `second`."""
    room = (FIRST - 1) * SECTOR
    if len(first) != SECTOR or len(second) > room:
        raise Permanent(f"GRUB does not fit before the partition: {len(second)} of {room} bytes")
    sectors = disk.stat().st_size // SECTOR - FIRST
    entry = struct.pack("<B3sB3sII", _ACTIVE, _NO_CYLINDERS, _LINUX, _NO_CYLINDERS, FIRST, sectors)
    table = entry.ljust(4 * len(entry), b"\0") + b"\x55\xaa"
    with disk.open("r+b") as file:
        file.write(first[:_TABLE] + table + second)
