"""Reads the .vmx file in the directory of a VMware VM."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from bob.diskimages import descriptors
from bob.diskimages.appliance import Appliance
from bob.diskimages.disk import open_disk
from bob.diskimages.files import Beside, File, Workspace, base_name, referenced

Settings = Mapping[str, str]

LINE = re.compile(r'(?m)^[ \t]*([\w.:-]+)[ \t]*=[ \t]*"?([^"\r\n]*)')
BUSES = ("scsi", "nvme", "sata", "ide")
DRIVE = re.compile(rf"({'|'.join(BUSES)})(\d{{1,3}}):(\d{{1,3}})")
NIC = re.compile(r"ethernet(\d{1,3})")
DEVICES = {
    "serial": "serial port",
    "parallel": "parallel port",
    "sound": "sound card",
    "pcipassthru": "PCI device",
    "sharedfolder": "shared directory",
    "nvdimm": "NVDIMM",
}
DEVICE = re.compile(rf"({'|'.join(DEVICES)})[\d:]*")


def is_descriptor(file: File) -> bool:
    """Return whether the file is a .vmx, or a template's .vmtx."""
    return file.suffix in (".vmx", ".vmtx") and not file.name.startswith("._")


def read(file: File, beside: Beside, work: Workspace) -> Appliance:
    """Open the VM's disks in their current state. Raises `UsageError`."""
    with descriptors.importing(file):
        settings = _parse(descriptors.descriptor_text(file))
        present = [key[: -len(".present")] for key in settings if _is_present(settings, key)]
        drives = [each for each in _drives(settings, present) if _is_disk(settings, each)]
        numbered = sorted(
            (int(found[1]), each) for each in present if (found := NIC.fullmatch(each))
        )
        nics = [each for _, each in numbered]
        descriptors.check_devices(drives, nics)
        if not drives:
            raise ValueError(
                "it is encrypted" if "encryption.data" in settings else "it has no disk"
            )
        paths = [settings[f"{each}.filename"] for each in drives]
        descriptors.check_references(paths)
        return Appliance(
            name=settings.get("displayname", ""),
            cores=descriptors.count(settings.get("numvcpus", "1")),
            memory=descriptors.count(settings["memsize"]) if "memsize" in settings else 0,
            macs=tuple(descriptors.mac_address(_mac(settings, each)) for each in nics),
            nic=settings.get(f"{nics[0]}.virtualdev", "vlance") if nics else "",
            system=settings.get("guestos", ""),
            controller=drives[0].partition(":")[0],
            firmware="uefi" if settings.get("firmware", "").lower() == "efi" else "bios",
            secure_boot=settings.get("uefi.secureboot.enabled", "").lower() == "true",
            tpm="vtpm" in present,
            notes=descriptors.not_imported(_left_out(settings, present, beside)),
            disks=tuple(open_disk(referenced(file, each, beside), beside, work) for each in paths),
        )


def _parse(text: str) -> Settings:
    """Parse a .vmx, lowercasing its keys and decoding escapes such as |22 for a quote."""
    return {
        key.lower(): re.sub(
            r"\|([0-9A-Fa-f]{2})", lambda code: chr(int(code[1], 16)), value
        ).strip()
        for key, value in LINE.findall(text)
    }


def _is_present(settings: Settings, key: str) -> bool:
    return key.endswith(".present") and settings[key].lower() == "true"


def _drives(settings: Settings, present: list[str]) -> list[str]:
    """Return the drives sorted by boot order, then by controller."""
    listed = [each.strip() for each in settings.get("bios.hddorder", "").lower().split(",")]
    places = (
        (
            listed.index(each) if each in listed else len(listed),
            BUSES.index(found[1]),
            int(found[2]),
            int(found[3]),
            each,
        )
        for each in present
        if (found := DRIVE.fullmatch(each))
    )
    return [place[-1] for place in sorted(places)]


def _is_disk(settings: Settings, drive: str) -> bool:
    kind, path = (settings.get(f"{drive}.{key}", "").lower() for key in ("devicetype", "filename"))
    return "disk" in kind or (not kind and not path.endswith(".iso"))


def _mac(settings: Settings, nic: str) -> str:
    static, generated = (
        settings.get(f"{nic}.{key}", "") for key in ("address", "generatedaddress")
    )
    is_static = settings.get(f"{nic}.addresstype", "static").lower() == "static"
    return (static or generated) if is_static else (generated or static)


def _left_out(settings: Settings, present: list[str], beside: Beside) -> Iterator[str]:
    for each in present:
        kind, path = (settings.get(f"{each}.{key}", "") for key in ("devicetype", "filename"))
        is_drive = DRIVE.fullmatch(each) and not _is_disk(settings, each)
        if (is_drive or each.startswith("floppy")) and re.search(r"(?i)\.(iso|flp|img)$", path):
            yield f"the medium {base_name(path)!r}"
        elif is_drive and "cdrom" not in kind.lower():
            yield f"the device {each} ({kind})"
        elif device := DEVICE.fullmatch(each):
            yield f"the {DEVICES[device[1]]} {each!r}"
    if settings.get("checkpoint.vmstate"):
        yield "the memory of the suspended VM: it boots as after a power cut"
    if settings.get("firmware", "").lower() == "efi" and beside(settings.get("nvram", "")):
        yield f"the UEFI variables in {settings['nvram']!r}"
