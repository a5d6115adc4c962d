"""OVF descriptors, as VMware, VirtualBox and others write them."""

from __future__ import annotations

import re
from collections.abc import Callable
from pathlib import PurePosixPath
from urllib.parse import unquote
from xml.etree.ElementTree import Element, ParseError, TreeBuilder, XMLParser

from bob.diskimages import archives, download, formats
from bob.diskimages.appliance import Appliance
from bob.diskimages.disk import Disk, open_disk
from bob.diskimages.files import Beside, File, Workspace, damaged, referenced
from bob.errors import UsageError

LARGEST, DEVICES = 8 * 2**20, 60
CPU, MEMORY, NIC, DISKS = "3", "4", "10", ("17", "31")  # CIM resource types
UNITS = {"byte": 0, "kilobyte": 10, "megabyte": 20, "gigabyte": 30, "kb": 10, "mb": 20, "gb": 30}
Item = dict[str, str]


class _Builder(TreeBuilder):
    """Drops namespaces, which differ by version and vendor, and refuses entities."""

    def start(self, tag: str, attrs: dict[str, str]) -> Element:
        return super().start(_local(tag), {_local(key): text for key, text in attrs.items()})

    def end(self, tag: str) -> Element:
        return super().end(_local(tag))

    def doctype(self, *_: object) -> None:
        raise ValueError("it has a DOCTYPE")


def _local(name: str) -> str:
    return name.rpartition("}")[2]


def is_descriptor(file: File) -> bool:
    """macOS adds files like ._vm.ovf to an archive."""
    return file.name.lower().endswith(".ovf") and not file.name.startswith("._")


def read(file: File, beside: Beside, work: Workspace) -> Appliance:
    """With its disks opened, and verified if there is a manifest. Raises `UsageError`."""
    manifest = beside(f"{PurePosixPath(file.name).stem}.mf")
    lines = manifest.read(0, LARGEST).decode(errors="replace") if manifest else ""
    listed = re.findall(r"(SHA(?:1|256|512)) ?\((.{1,255})\) ?= *(\w+)", lines)
    sums = {name: (algorithm.lower(), checksum) for algorithm, name, checksum in listed}

    def opened(reference: Element) -> Disk:
        href = reference.attrib["href"]
        if reference.get("chunkSize"):
            raise ValueError(f"{href} is split into chunks")
        name = href if beside(PurePosixPath(href).name) else unquote(href)
        content = referenced(file, name, beside)
        if content.name in sums:
            download.verify(content, *sums[content.name], work.say)
        described = content.read(0, len(formats.DESCRIPTOR)) == formats.DESCRIPTOR
        if content.size < int(reference.get("size", 0)) and not described:
            raise damaged(content.name, f"it has {content.size} of {reference.get('size')} bytes")
        (content,) = archives.unpacked(content, work, bootable=False)
        if content.name.endswith(".vmdk") and not formats.detect(content):
            raise damaged(content.name, "it has no VMDK header")
        return open_disk(content, beside, work)

    try:
        if file.size > LARGEST:
            raise ValueError(f"it is larger than {LARGEST >> 20} MB")
        parser = XMLParser(target=_Builder())  # noqa: S314 - without a DOCTYPE there is no entity
        parser.feed(file.read(0, LARGEST))
        return _appliance(parser.close(), opened)
    except (ParseError, ValueError, LookupError) as error:
        reason = f"{error} is missing" if isinstance(error, KeyError) else error
        raise UsageError(
            f"cannot import {file.name}: {reason}",
            cure="Export the VM again, or import its disks: bob vm import DISK...",
        ) from error


def _appliance(root: Element, opened: Callable[[Element], Disk]) -> Appliance:
    systems = list(root.iter("VirtualSystem"))
    if len(systems) != 1:
        raise ValueError(f"it describes {len(systems)} VMs instead of one")
    system, items = systems[0], _items(root)

    def of(*kinds: str) -> list[Item]:
        return [each for each in items.values() if each.get("ResourceType") in kinds]

    def address(drive: Item) -> tuple[int, int]:
        places = items.get(drive.get("Parent", ""), {}).get("Address"), drive.get("AddressOnParent")
        bus, unit = (int(each) if each and each.isdecimal() else 0 for each in places)
        return bus, unit

    drives = sorted(of(*DISKS), key=address)
    if max(len(drives), len(of(NIC))) > DEVICES:
        raise ValueError(f"it has more than {DEVICES} disks or NICs")
    disks = tuple(_disk(root, each, opened) for each in drives)
    if not any(isinstance(each, Disk) for each in disks):
        raise ValueError("it has no disk with content")
    settings = {each.get("key"): each.get("value", "").lower() for each in system.iter("Config")}
    virtualbox = next((each.get("type", "") for each in system.iter("Firmware")), "")
    firmware = settings.get("firmware") or virtualbox.lower()
    # VirtualBox has the MAC addresses in a section of its own.
    adapters = [a for a in system.iterfind(".//Network/Adapter") if a.get("enabled") == "true"]
    macs = [a.get("MACAddress", "") for a in adapters] or [n.get("Address", "") for n in of(NIC)]
    described = [e for section in system.iter("OperatingSystemSection") for e in section.iter()]
    memory = (_bytes(m["VirtualQuantity"], m.get("AllocationUnits") or "MB") for m in of(MEMORY))
    controller = items.get(drives[0].get("Parent", ""))
    return Appliance(
        name=system.findtext("Name") or system.get("id") or "",
        disks=disks,
        cores=next((_count(each["VirtualQuantity"]) for each in of(CPU)), 0),
        memory=next(memory, 0) >> 20,
        macs=tuple(map(mac_address, macs)),
        system=" ".join(f"{each.get('osType', '')} {each.text or ''}" for each in described),
        controller=controller.get("ResourceSubType", "ide") if controller else "",
        firmware=firmware and ("uefi" if "efi" in firmware else "bios"),
        secure_boot="true"
        in map(settings.get, ("bootOptions.efiSecureBootEnabled", "uefi.secureBoot.enabled")),
        tpm=any("vtpm" in each.get("ResourceSubType", "") for each in items.values()),
    )


def _items(root: Element) -> dict[str, Item]:
    """The devices of the default configuration, by id."""
    options = list(root.iterfind("DeploymentOptionSection/Configuration"))
    chosen = next(iter([each for each in options if each.get("default") == "true"] + options), None)
    default, found = "" if chosen is None else chosen.get("id"), dict[str, Item]()
    for number, each in enumerate(root.iterfind(".//VirtualHardwareSection[1]/*")):
        applies = (
            "configuration" not in each.attrib or default in each.attrib["configuration"].split()
        )
        if each.tag.endswith("Item") and applies and each.get("bound", "normal") == "normal":
            item = {field.tag: (field.text or "").strip() for field in each}
            found.setdefault(item.get("InstanceID") or f"#{number}", {}).update(item)
    return found


def _disk(root: Element, drive: Item, opened: Callable[[Element], Disk]) -> Disk | int:
    files = {each.get("id"): each for each in root.iterfind("References/File")}
    place, _, ident = drive["HostResource"].rpartition("/")
    if place.endswith("file"):
        return opened(files[ident])
    disk = {each.get("diskId"): each.attrib for each in root.iter("Disk")}[ident]
    if disk.get("parentRef"):
        raise ValueError(f"the disk {ident} is a delta of another")
    if disk.get("fileRef"):
        return opened(files[disk["fileRef"]])
    return -(-_bytes(disk["capacity"], disk.get("capacityAllocationUnits", "byte")) // 2**30)


def _count(text: str) -> int:
    if not re.fullmatch(r"[1-9][0-9]{0,17}", text):
        raise ValueError(f"{text[:40]!r} is not a quantity")
    return int(text)


def _bytes(quantity: str, unit: str) -> int:
    word = unit.lower().replace(" ", "").removesuffix("s")
    if power := re.fullmatch(r"byte\*(2|10)\^(\d\d?)", word):
        return int(_count(quantity) * int(power[1]) ** int(power[2]))
    if word not in UNITS:
        raise ValueError(f"the unit {unit!r} is unknown")
    return _count(quantity) << UNITS[word]


def mac_address(text: str) -> str:
    """In Neutron's form; empty stays empty. Raises `ValueError`."""
    digits = re.sub(r"[:.-]", "", text.lower())
    if text and not re.fullmatch(r"[0-9a-f][02468ace][0-9a-f]{10}", digits):
        raise ValueError(f"{text[:40]!r} is not a unicast MAC address")
    return ":".join(re.findall("..", digits))
