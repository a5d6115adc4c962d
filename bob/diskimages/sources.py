"""From files and URLs to an appliance whose disks are known to be complete."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path, PurePosixPath

from bob.diskimages import archives, boot, download, formats, ovf
from bob.diskimages.appliance import Appliance
from bob.diskimages.disk import Disk, open_disk
from bob.diskimages.files import File, Workspace, damaged
from bob.errors import UsageError


def name_of(source: str) -> str:
    """The file's name without its extensions."""
    name = download.file_name(source)
    inner = PurePosixPath(archives.SUFFIX.sub("", name))
    is_extension = inner.name == name or inner.suffix[1:2].isalpha()
    return inner.stem if is_extension else inner.name


def fetch(source: str, work: Workspace, checksum: str = "") -> File:
    """A local or downloaded file, verified."""
    algorithm = checksum and download.algorithm_of(checksum)
    remote = download.is_url(source)
    file = download.download(source, work) if remote else File.of(Path(source).expanduser())
    if checksum:
        download.verify(file, algorithm, checksum, work.say)
    return file


def read(sources: Sequence[str], work: Workspace, checksum: str = "") -> Appliance:
    """The first is an appliance or a boot disk, and the others are more disks."""
    first = _read(sources[0], work, checksum, bootable=True)
    more = (disk for each in sources[1:] for disk in _read(each, work, "", bootable=False).disks)
    return inspected(replace(first, disks=(*first.disks, *more)))


def inspected(guest: Appliance) -> Appliance:
    """With the first bootable disk in front."""
    boots = {n: boot.inspect(each) for n, each in enumerate(guest.disks) if isinstance(each, Disk)}
    by_firmware = (n for n, each in boots.items() if getattr(each, guest.firmware, False))
    bootable = (n for n, each in boots.items() if each.bios or each.uefi)
    first = next(by_firmware, next(bootable, min(boots)))
    disks = list(guest.disks)
    return replace(guest, disks=(disks.pop(first), *disks), boot=boots[first])


def _read(source: str, work: Workspace, checksum: str, *, bootable: bool) -> Appliance:
    file = fetch(source, work, checksum)
    members = archives.unpacked(file, work, bootable=bootable)
    inner = [m for m in members if m is not file and m.name.lower().endswith(".ova")]
    members = archives.unpacked(inner[0], work) if len(inner) == 1 else members
    named = {each.name: each for each in members}
    if len(named) < len(members):
        raise damaged(file.name, "two of its members have the same name")
    # What was downloaded or unpacked never makes Bob read a local file.
    local = members == [file] and not download.is_url(source)
    beside = partial(_in_directory, file.path.parent) if local else named.get
    main = _main(file, members)
    if ovf.is_descriptor(main):
        guest = ovf.read(main, beside, work)
        return replace(guest, name=guest.name or name_of(source))
    if bootable and not formats.detect(main):
        raise formats.no_disk(main.name, main.read(0, formats.SECTOR))
    return Appliance(name_of(source), (open_disk(main, beside, work),))


def _in_directory(directory: Path, name: str) -> File | None:
    return File.of(directory / name) if name in (p.name for p in directory.iterdir()) else None


def _main(archive: File, members: Sequence[File]) -> File:
    found = (
        list(filter(ovf.is_descriptor, members))
        or [each for each in members if formats.DESCRIPTOR in each.read(0, 32)]
        or list(filter(formats.detect, members))
        or members
    )
    if len(found) != 1:
        names = ", ".join(each.name for each in found[:10]) or "nothing"
        raise UsageError(
            f"{archive.name} does not hold exactly one disk or OVF, but: {names}",
            cure="Unpack it, and pass the file that you want.",
        )
    return found[0]
