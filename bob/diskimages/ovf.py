"""OVF descriptors, as VMware, VirtualBox, oVirt and others write them."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import chain, count, takewhile
from urllib.parse import unquote
from xml.etree.ElementTree import Element

from bob.diskimages import archives, descriptors, formats
from bob.diskimages.appliance import Appliance
from bob.diskimages.disk import Disk, open_disk
from bob.diskimages.files import Beside, File, Workspace, base_name, damaged, referenced
from bob.diskimages.manifest import Manifest
from bob.diskimages.ovf_envelope import Envelope, Item
from bob.diskimages.ovf_system import System, name_of

ENVELOPE = re.compile(rb"\A[^\0]*?<(\w+:)?Envelope\b[^>]*ovf")
READ_SECTIONS = (
    "Disk",
    "Network",
    "OperatingSystem",
    "VirtualHardware",
    "BootOrder",
    "BootDevice",
    "DeploymentOption",
    "Product",
)


def is_descriptor(file: File) -> bool:
    """Detect an OVF by name or content, ignoring files like ._vm.ovf that macOS adds."""
    is_ovf = file.suffix == ".ovf" or ENVELOPE.match(file.read(0, 4096))
    return bool(is_ovf) and not file.name.startswith("._")


def names(file: File) -> list[str]:
    """Return the names of the VMs in a descriptor. Raises `UsageError`."""
    with descriptors.importing(file):
        return list(map(name_of, Envelope(descriptors.descriptor_text(file)).systems))


def read(file: File, beside: Beside, work: Workspace) -> Appliance:
    """Open the only VM in a descriptor. Raises `UsageError`."""
    with descriptors.importing(file):
        if (found := len(names(file))) != 1:
            raise ValueError(f"it describes {found} VMs instead of one")
    return read_some(file, beside, work, [0])[0]


def read_some(
    file: File,
    beside: Beside,
    work: Workspace,
    numbers: Sequence[int],
    manifests: Sequence[File] = (),
) -> list[Appliance]:
    """Open the VMs at these indexes in `names`, and verify their disks. Raises `UsageError`."""
    with descriptors.importing(file):
        envelope = Envelope(descriptors.descriptor_text(file))
        package = _Package(file, envelope, Manifest(file, beside, manifests, work.say), work)
        systems = [envelope.systems[number] for number in numbers]
        empty = [each for each in systems if not package.has_content(each)]
        if len(empty) == len(systems):
            raise ValueError(f"{name_of(empty[0])!r} has no disk with content")
        first, *rest = (package.appliance(each) for each in systems if each not in empty)
        notes = descriptors.not_imported(f"the VM {name_of(e)!r} (no disk content)" for e in empty)
        return [replace(first, notes=(*first.notes, *notes)), *rest]


class _Package:
    """A descriptor with its files."""

    def __init__(self, file: File, envelope: Envelope, manifest: Manifest, work: Workspace) -> None:
        self._file, self._envelope, self._manifest, self._work = file, envelope, manifest, work
        self._opened: dict[str, Disk] = {}
        drives = (item for each in envelope.systems for item in envelope.items(each).values())
        self._attached = {self._file_id(each) for each in drives if each.get("HostResource")}

    def has_content(self, element: Element) -> bool:
        drives = [e for e in System(self._envelope, element).drives if e.get("HostResource")]
        return any(self._file_id(each) or self._entry(each) is None for each in drives)

    def appliance(self, element: Element) -> Appliance:
        system, files = System(self._envelope, element), self._envelope.files
        attached = [each for each in system.drives if each.get("HostResource")]
        idents = list(filter(None, map(self._file_id, attached)))
        descriptors.check_references(
            files[each].attrib["href"] for each in [*self._opened, *idents]
        )
        shared = [each for each in idents if each in self._opened or idents.count(each) > 1]
        disks = tuple(map(self._disk, attached))
        notes = (
            *self._manifest.notes,
            *(f"the shared disk {self._href(each)!r} is copied" for each in dict.fromkeys(shared)),
            *descriptors.not_imported(self._left_out(system, element)),
        )
        return replace(system.appliance(self._entry(attached[0])), disks=disks, notes=notes)

    def _left_out(self, system: System, element: Element) -> Iterator[str]:
        envelope = self._envelope
        for each in system.drives:
            if not each.get("HostResource"):
                yield f"the drive {each.get('ElementName') or each.get('InstanceID')!r} (no disk)"
        for each in system.media:
            yield f"the medium {self._href(self._file_id(each) or each['HostResource'])!r}"
        for ident in envelope.files:
            if ident not in self._attached:
                yield f"the file {self._href(ident)!r}"
        yield from system.other_devices()
        yield from (f"the configuration {each!r}" for each in envelope.configurations[1:])
        for owner in (envelope.root, *envelope.root.iter("VirtualSystemCollection"), element):
            if owner.find("ProductSection/Property") is not None:
                yield "the OVF properties, which the guest may need at its first boot"
            sections = (each.tag for each in owner if each.tag.endswith("Section"))
            yield from (f"the {t}" for t in sections if t[: -len("Section")] not in READ_SECTIONS)

    def _href(self, ident: str) -> str:
        file = self._envelope.files.get(ident)
        return ident if file is None else file.get("href", ident)

    def _entry(self, drive: Item) -> Element | None:
        """Return a drive's entry in the DiskSection, or None."""
        resource, disks = drive["HostResource"], self._envelope.disks
        if re.search(r"\bfile/", resource):
            return None
        named = re.sub(r"^(ovf:)?/*disk/", "", resource), base_name(resource)
        by_file = (each for each in disks.values() if each.get("fileRef") == resource)  # oVirt
        return next(chain((disks[each] for each in named if each in disks), by_file), None)

    def _file_id(self, drive: Item) -> str:
        """Return the id of a drive's file, or "" if it has none."""
        entry, files = self._entry(drive), self._envelope.files
        if entry is None:
            ident = base_name(drive["HostResource"])
            return ident if ident in files else ""
        ident = entry.get("fileRef", "")
        return ident if ident in files else base_name(ident)  # oVirt refers to GROUP/ID

    def _disk(self, drive: Item) -> Disk | int:
        entry, ident = self._entry(drive), self._file_id(drive)
        if entry is not None and entry.get("parentRef"):
            raise ValueError(f"the disk {entry.get('diskId')} is a delta of another")
        if ident:
            if ident not in self._opened:
                self._opened[ident] = self._open(self._envelope.files[ident])
            return self._opened[ident]
        if entry is None:
            raise KeyError(base_name(drive["HostResource"]))
        unit = entry.get("capacityAllocationUnits", "byte")
        return -(-self._envelope.size(entry.attrib["capacity"], unit) // 2**30)

    def _open(self, reference: Element) -> Disk:
        content, size = self._content(reference), int(reference.get("size") or 0)
        described = formats.DESCRIPTOR in content.read(0, 32)
        if content.size < size and not described:
            raise damaged(content.name, f"it has {content.size} of {size} bytes")
        content, *others = archives.unpacked(content, self._work, bootable=False)
        if others:
            raise ValueError(f"{reference.get('href')} is an archive, not a disk")
        if content.suffix == ".vmdk" and not formats.detect(content):
            raise damaged(content.name, "it has no VMDK header")
        return open_disk(content, self._manifest.verified, self._work)

    def _content(self, reference: Element) -> File:
        """Return the referenced file, joining its chunks if it is split."""
        href, find = reference.attrib["href"], self._manifest.verified
        tail = ".000000000" if reference.get("chunkSize") else ""
        name = base_name(href if find(base_name(href) + tail) else unquote(href))
        if not tail or (not find(name + tail) and find(name)):
            return referenced(self._file, name, find)
        later = takewhile(bool, (find(f"{name}.{number:09}") for number in count(1)))
        chunks = [referenced(self._file, name + tail, find), *filter(None, later)]
        wanted = descriptors.count(reference.attrib["chunkSize"])
        if short := [each for each in chunks[:-1] if each.size != wanted]:
            raise damaged(short[0].name, f"it has {short[0].size} of {wanted} bytes")
        if len(chunks) == 1:
            return replace(chunks[0], name=name)
        content = chain.from_iterable(each.chunks() for each in chunks)
        return self._work.save(name, content, sum(each.size for each in chunks), "joining")
