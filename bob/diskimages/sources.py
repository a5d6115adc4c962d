"""Turns files, directories and URLs into appliances whose disks are verified to be complete."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import takewhile
from pathlib import Path, PurePosixPath

from bob.diskimages import archives, boot, download, formats, lookup, ovf, vmx
from bob.diskimages.appliance import Appliance
from bob.diskimages.descriptors import NAMED, not_imported
from bob.diskimages.disk import Disk, open_disk, parts
from bob.diskimages.files import Beside, File, Workspace
from bob.errors import UsageError

# Files that hypervisors keep next to a VM, and that the guest does not need.
COMPANIONS = (
    ".mf",
    ".cert",
    ".log",
    ".lck",
    ".nvram",
    ".vmxf",
    ".vmsd",
    ".vswp",
    ".hlog",
    ".scoreboard",
    "-ctk.vmdk",
)
DISK_SUFFIXES = (
    ".raw",
    ".img",
    ".vmdk",
    ".vmsn",
    ".vhd",
    ".vhdx",
    ".qcow2",
    ".vdi",
    ".iso",
    ".ova",
)
LARGE = 2**20


@dataclass(frozen=True)
class _Source:
    """One argument. `main` is its descriptor or disk, and `others` the rest of its archive."""

    name: str
    main: File
    beside: Beside
    others: Sequence[File]
    manifests: Sequence[File]


def name_of(source: str) -> str:
    """Return a source's file name without its extensions."""
    name = download.file_name(source)
    inner = PurePosixPath(archives.SUFFIX.sub("", name))
    is_extension = inner.name == name or inner.suffix[1:2].isalpha()
    return inner.stem if is_extension else inner.name


def fetch(source: str, work: Workspace, checksum: str = "") -> File:
    """Open a local file or download a URL, and verify the checksum if given."""
    algorithm = checksum and download.algorithm_of(checksum)
    remote = download.is_url(source)
    file = download.download(source, work) if remote else File.of(Path(source).expanduser())
    if checksum:
        download.verify(file, algorithm, checksum, work.say)
    return file


def read(sources: Sequence[str], work: Workspace, checksum: str = "") -> Appliance:
    """Like `read_all`, for a source with one VM."""
    return read_all(sources, work, checksum, several=False)[0]


def read_all(
    sources: Sequence[str],
    work: Workspace,
    checksum: str = "",
    wanted: Sequence[str] = (),
    *,
    several: bool = True,
) -> list[Appliance]:
    """Open an appliance or a boot disk; further sources are more disks. Raises `UsageError`.

    `wanted` selects VMs by name. A file that is part of another source is not a disk of its own.
    """
    given = [
        _locate(each, work, "" if number else checksum, bootable=not number)
        for number, each in enumerate(sources)
    ]
    first, *rest = _independent(given)
    if not _is_descriptor(first.main) and not formats.detect(first.main):
        raise formats.no_disk(first.main.name, first.main.read(0, formats.HEAD))
    used: set[object] = set()
    guests = _open(first, work, used, wanted, several=several)
    for each in rest:
        if each.main.identity in used:
            continue
        if len(guests) > 1:
            raise UsageError(
                f"{each.main.name} cannot be added to {len(guests)} VMs",
                cure="Choose one with --vm.",
            )
        guests = [_extended(guests[0], each, work, used)]
    return list(map(inspected, guests))


def inspected(guest: Appliance) -> Appliance:
    """Inspect the disks, and return the appliance with its first bootable disk in front."""
    boots = {n: boot.inspect(each) for n, each in enumerate(guest.disks) if isinstance(each, Disk)}
    by_firmware = (n for n, each in boots.items() if getattr(each, guest.firmware, False))
    bootable = (n for n, each in boots.items() if each.bios or each.uefi)
    first = next(by_firmware, next(bootable, min(boots)))
    disks = list(guest.disks)
    return replace(guest, disks=(disks.pop(first), *disks), boot=boots[first])


def _locate(source: str, work: Workspace, checksum: str, *, bootable: bool) -> _Source:
    remote = download.is_url(source)
    if not remote and not checksum and (path := Path(source).expanduser()).is_dir():
        name = title = path.resolve().name
        members = lookup.below(path)
    else:
        file = fetch(source, work, checksum)
        name, title = name_of(source), file.name
        members = archives.unpacked(file, work, bootable=bootable)
        # Downloaded or unpacked content must never be able to reference a local file.
        if members == [file] and not remote:
            directory = file.path.parent
            found = (File.of(each) for each in directory.glob("*.[mM][fF]") if each.is_file())
            manifests = list(found) if ovf.is_descriptor(file) and _only_ovf(directory) else []
            return _Source(name, file, lookup.in_directory(directory), (), manifests)
    members = [each for each in members if not lookup.is_clutter(each)]
    inner = [each for each in members if each.suffix == ".ova"]
    if len(inner) == 1 and not any(map(_is_descriptor, members)):
        members.remove(inner[0])
        packed = [m for m in archives.unpacked(inner[0], work) if not lookup.is_clutter(m)]
    else:
        packed, members = members, []
    beside = lookup.among(packed)
    main = _main(title, packed, beside)
    others = [each for each in packed + members if each is not main]
    return _Source(name, main, beside, others, [each for each in packed if each.suffix == ".mf"])


def _only_ovf(directory: Path) -> bool:
    return len(list(directory.glob("*.[oO][vV][fF]"))) <= 1


def _is_descriptor(file: File) -> bool:
    return ovf.is_descriptor(file) or vmx.is_descriptor(file)


def _is_companion(file: File) -> bool:
    return lookup.is_clutter(file) or file.name.lower().endswith(COMPANIONS)


def _is_settings(file: File) -> bool:
    head = file.read(0, formats.HEAD)
    return not formats.detect(file) and formats.is_settings(file.name, head)


def _parts_of(file: File, beside: Beside) -> set[object]:
    """Return the identities of a disk's extents and backing file. Errors surface on open."""
    with suppress(UsageError):
        found = takewhile(bool, map(beside, dict.fromkeys(parts(file))))
        return {each.identity for each in found if each} - {file.identity}
    return set()


def _main(title: str, members: Sequence[File], beside: Beside) -> File:
    """Return the descriptor in an archive or directory, or else its only disk."""
    found = list(filter(ovf.is_descriptor, members)) or list(filter(vmx.is_descriptor, members))
    if not found:
        known = list(filter(formats.detect, members))
        inside = set[object]().union(*(_parts_of(each, beside) for each in known))
        whole = [each for each in known if each.identity not in inside] or known
        found = [each for each in whole if formats.detect(each) != "iso"] or whole
    if not found and any(each.name == "ova.xml" for each in members):
        raise UsageError(f"{title} is an XVA", cure="Export the VM as an OVA, or its disks as VHD.")
    found = found or [each for each in members if not _is_companion(each)]
    if len(found) != 1:
        names = ", ".join(each.name for each in found[:NAMED]) or "nothing"
        raise UsageError(
            f"{title} does not hold exactly one disk, OVF or VMX, but: {names}",
            cure="Unpack it if it is an archive, and pass the files of one VM.",
        )
    return found[0]


def _independent(given: Sequence[_Source]) -> list[_Source]:
    """Drop the extra files that a shell glob adds; sort descriptors first and settings last."""
    inside = set[object]().union(*(_parts_of(each.main, each.beside) for each in given))
    unique = {each.main.identity: each for each in given}.values()
    kept = [e for e in unique if e.main.identity not in inside and not _is_companion(e.main)]
    return sorted(
        kept or given[:1], key=lambda e: (not _is_descriptor(e.main), _is_settings(e.main))
    )


def _open(
    source: _Source,
    work: Workspace,
    used: set[object],
    wanted: Sequence[str] = (),
    *,
    several: bool = False,
) -> list[Appliance]:
    main, beside = source.main, lookup.recording(source.beside, used)
    names = ovf.names(main) if ovf.is_descriptor(main) else []
    numbers = _selected(main, names, wanted, several=several)
    if names:
        guests = ovf.read_some(main, beside, work, numbers, source.manifests)
    elif vmx.is_descriptor(main):
        guests = [vmx.read(main, beside, work)]
    else:
        guests = [Appliance("", (open_disk(main, beside, work),))]
    unused = [each for each in source.others if each.identity not in used and _has_content(each)]
    return [
        _noted(replace(each, name=each.name or source.name), [] if wanted else unused)
        for each in guests
    ]


def _selected(
    main: File, names: Sequence[str], wanted: Sequence[str], *, several: bool
) -> list[int]:
    listed = ", ".join(map(repr, names))
    if unknown := [each for each in wanted if each not in names]:
        raise UsageError(
            f"{main.name} describes no VM named {unknown[0]!r}",
            cure=f"Use one of: {listed}" if names else "Leave out --vm.",
        )
    numbers = [number for number, name in enumerate(names) if name in wanted or not wanted]
    if len(numbers) > 1 and not several:
        raise UsageError(
            f"{main.name} describes {len(numbers)} VMs: {listed}",
            cure="Import them on their own: bob vm import FILE",
        )
    return numbers


def _has_content(file: File) -> bool:
    """Return whether a user would miss the file if it were skipped, unlike a README."""
    is_data = file.size >= LARGE or file.suffix in DISK_SUFFIXES or bool(formats.detect(file))
    return not _is_companion(file) and (is_data or _is_settings(file) or _is_descriptor(file))


def _noted(guest: Appliance, unused: Sequence[File]) -> Appliance:
    """Add a note on the files that no other note names."""
    said = " ".join(guest.notes)
    files = (
        f"the {'settings in' if _is_settings(each) else 'file'} {each.name!r}"
        for each in unused
        if repr(each.name) not in said
    )
    return replace(guest, notes=(*guest.notes, *not_imported(files)))


def _extended(guest: Appliance, source: _Source, work: Workspace, used: set[object]) -> Appliance:
    """Add the disks of an additional source."""
    if _is_settings(source.main):
        return _noted(guest, [source.main])
    (more,) = _open(source, work, used)
    settings = [f"the settings in {source.main.name!r}"] * _is_descriptor(source.main)
    known = {each.file.identity for each in guest.disks if isinstance(each, Disk)}
    new = (e for e in more.disks if not isinstance(e, Disk) or e.file.identity not in known)
    notes = *guest.notes, *more.notes, *not_imported(settings)
    return replace(guest, disks=(*guest.disks, *new), notes=notes)
