"""The hardware of one VM in an OVF descriptor. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from xml.etree.ElementTree import Element

from bob.diskimages.appliance import Appliance
from bob.diskimages.descriptors import check_devices, mac_address
from bob.diskimages.ovf_envelope import Envelope, Item

# CIM resource types
CPU, MEMORY, NIC, DISKS, MEDIA = "3", "4", "10", ("17", "19", "31"), ("14", "15", "16")
REPLACED = ("5", "6", "20", "23", "24")  # controllers and the display: the VM gets its own
DEVICES = {"21": "serial port", "22": "parallel port", "35": "sound card"}
REPLACED_KINDS = ("vmware.vmci", "vmware.nvdimm.controller", "balloon", "rng", "controller")
OVIRT_VIRTIO, OVIRT_UEFI, OVIRT_SECURE_BOOT = "3", ("2", "3"), "3"
SECURE_BOOT = ("bootOptions.efiSecureBootEnabled", "uefi.secureBoot.enabled")


class System:
    """One VirtualSystem of an OVF. Invalid input raises `ValueError` or `KeyError`."""

    def __init__(self, envelope: Envelope, element: Element) -> None:
        self._envelope, self._element = envelope, element
        self._items = envelope.items(element)
        self._nics = sorted(self._of(NIC), key=lambda each: _number(each.get("AddressOnParent")))
        check_devices(self._of(*DISKS), self._nics)
        self.drives = self._ordered_drives()
        self.media = [each for each in self._of(*MEDIA) if each.get("HostResource")]

    def appliance(self, boot_disk: Element | None) -> Appliance:
        """Build the appliance without disks. `boot_disk` is that disk's DiskSection entry."""
        system = self._element
        settings = {
            each.get("key"): each.get("value", "").lower()
            for tag in ("ExtraConfig", "Config")
            for each in system.iter(tag)
        }
        ovirt = system.findtext("BiosType")
        firmware = settings.get("firmware") or self._attribute("Firmware", "type")
        firmware = firmware or "efi" * (ovirt in OVIRT_UEFI)
        described = [e for section in system.iter("OperatingSystemSection") for e in section.iter()]
        memory = (
            self._envelope.size(each["VirtualQuantity"], each.get("AllocationUnits") or "MB")
            for each in self._of(MEMORY)
        )
        macs, model = self._network()
        return Appliance(
            name=name_of(system),
            disks=(),
            cores=next(map(self._cores, self._of(CPU)), 0),
            memory=next(memory, 0) >> 20,
            macs=tuple(map(mac_address, macs)),
            nic=settings.get("bob.nic") or model,
            bus=settings.get("bob.bus", ""),
            system=" ".join(f"{each.get('osType', '')} {each.text or ''}" for each in described),
            controller=self._controller(boot_disk),
            firmware=firmware and ("uefi" if "efi" in firmware else "bios"),
            secure_boot="true" in map(settings.get, SECURE_BOOT) or ovirt == OVIRT_SECURE_BOOT,
            tpm=any(map(_is_tpm, self._items.values()))
            or self._attribute("TrustedPlatformModule", "type") not in ("", "none"),
        )

    def other_devices(self) -> Iterator[str]:
        """Yield the devices that have no counterpart in the new VM."""
        for each in self._items.values():
            kind, model = each.get("ResourceType", ""), _model(each)
            is_known = kind in (CPU, MEMORY, NIC, *DISKS, *MEDIA, *REPLACED) or _is_tpm(each)
            if each and not is_known and model not in REPLACED_KINDS:
                label = each.get("ElementName") or each.get("Caption") or model or kind
                yield f"the {DEVICES.get(kind, 'device')} {label!r}"
        for folder in self._element.iter("SharedFolder"):
            yield f"the shared directory {folder.get('name', '')!r}"

    def _of(self, *kinds: str) -> list[Item]:
        return [each for each in self._items.values() if each.get("ResourceType") in kinds]

    def _attribute(self, tag: str, key: str) -> str:
        return next((each.get(key, "").lower() for each in self._element.iter(tag)), "")

    def _cores(self, cpu: Item) -> int:
        if "VirtualQuantity" in cpu or "num_of_sockets" not in cpu:
            return self._envelope.quantity(cpu["VirtualQuantity"])
        keys = "num_of_sockets", "cpu_per_socket", "threads_per_cpu"  # oVirt's
        sockets, cores, threads = (self._envelope.quantity(cpu.get(key, "1")) for key in keys)
        return sockets * cores * threads

    def _ordered_drives(self) -> list[Item]:
        """Return the drives sorted by boot order, then by controller."""
        drives = self._of(*DISKS)
        listed = [each.get("instanceId") for each in self._element.iter("BootOrderSection")]
        listed += [each.text for each in self._element.iterfind("BootDeviceSection//InstanceID")]
        ordered = sorted(filter(_ovirt_boot_order, drives), key=_ovirt_boot_order)
        listed += [each.get("InstanceID") for each in ordered]
        kinds = [self._parent(each).get("ResourceType") for each in drives]
        parents = [each.get("Parent") for each in drives]

        def place(drive: Item) -> tuple[int, ...]:
            ident, parent = drive.get("InstanceID", ""), self._parent(drive)
            return (
                listed.index(ident) if ident in listed else len(listed),
                kinds.index(parent.get("ResourceType")),
                _number(parent.get("Address") or parent.get("BusNumber")),
                parents.index(drive.get("Parent")),
                _number(drive.get("AddressOnParent")),
            )

        return sorted(drives, key=place)

    def _parent(self, drive: Item) -> Item:
        return self._items.get(drive.get("Parent", ""), {})

    def _controller(self, boot_disk: Element | None) -> str:
        if parent := self._parent(self.drives[0]):
            return parent.get("ResourceSubType", "ide")
        return "" if boot_disk is None else boot_disk.get("disk-interface", "")

    def _network(self) -> tuple[list[str], str]:
        """Return the MACs and the first NIC's model, preferring VirtualBox's own section."""
        found = self._element.iterfind(".//Network/Adapter[@enabled='true']")
        adapters = sorted(found, key=lambda each: _number(each.get("slot")))
        check_devices((), adapters)
        macs = [each.get("MACAddress", "") for each in adapters]
        macs = macs or [each.get("MACAddress") or each.get("Address", "") for each in self._nics]
        models = [each.get("type", "") for each in adapters]
        model = next(filter(None, models[:1] + [_model(each) for each in self._nics[:1]]), "")
        return macs, "virtio" if model == OVIRT_VIRTIO else model


def name_of(system: Element) -> str:
    """Return a VM's name, or else its id."""
    return (system.findtext("Name") or "").strip() or system.get("id") or ""


def _model(item: Item) -> str:
    return (item.get("ResourceSubType") or item.get("Type", "")).lower()


def _is_tpm(item: Item) -> bool:
    return "tpm" in _model(item)


def _ovirt_boot_order(drive: Item) -> int:
    return _number(drive.get("BootOrder"))


def _number(text: str | None) -> int:
    return int(text) if text and text.isdecimal() and len(text) < 10 else 0
