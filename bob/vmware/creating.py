"""Creates a VM in a vCenter, from a template or with an empty disk."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any
from urllib.parse import unquote

from pyVmomi import vim

from bob.diskimages.vcenter import Vcenter
from bob.errors import UsageError
from bob.vmware import control, items, sense

CORES, MEMORY, DISK, SYSTEM = 1, 2048, 10, "otherGuest64"


@dataclass(frozen=True)
class NewVm:
    """A VM to create; 0 and "" are the template's value or a default. Sizes are MiB and GiB."""

    name: str
    host: str
    template: str = ""
    datastore: str = ""
    port_group: str = ""
    cores: int = 0
    memory: int = 0
    disk: int = 0
    guest_id: str = ""


def create(server: Vcenter, new: NewVm) -> None:
    """Create it in its data center's top VM folder, powered off. Raises `BobError`."""
    place = control.relocation(server, new.host, new.datastore)
    owner = center = place.host or place.pool.owner
    while not isinstance(center, vim.Datacenter):
        center = center.parent
    place.datastore = place.datastore or _emptiest(owner)
    config: Any = vim.vm.ConfigSpec()
    name = control.escaped(new.name)
    config.numCPUs, config.memoryMB = new.cores or None, new.memory or None
    if new.template:
        found = items.find(sense.inventory(server), new.template, items.TEMPLATE, items.VM)
        spec = vim.vm.CloneSpec(location=place, config=config, powerOn=False, template=False)
        source = server.managed(vim.VirtualMachine, found.id)
        control.finish(source.CloneVM_Task(center.vmFolder, name, spec))
        return
    config.name, config.guestId = name, new.guest_id or SYSTEM
    config.numCPUs, config.memoryMB = new.cores or CORES, new.memory or MEMORY
    config.files = vim.vm.FileInfo(vmPathName=f"[{place.datastore.name}]")
    config.deviceChange = _devices(new.disk or DISK, _backing(owner, new.port_group))
    control.finish(center.vmFolder.CreateVM_Task(config, place.pool, place.host))


def _emptiest(owner: Any) -> Any:
    usable = [found for each in owner.datastore if (found := each.summary).accessible]
    if not usable:
        raise UsageError(f"{owner.name} has no accessible datastore", cure="Choose another host.")
    return max(usable, key=lambda each: each.freeSpace).datastore


def _backing(owner: Any, port_group: str) -> Any:
    card, known = vim.vm.device.VirtualEthernetCard, {unquote(e.name): e for e in owner.network}
    if (found := known.get(port_group or "VM Network")) is None:
        cure = f"Choose one with --port-group: {', '.join(sorted(known))}"
        raise UsageError(f"{owner.name} has no network {port_group or 'VM Network'!r}", cure=cure)
    if not isinstance(found, vim.dvs.DistributedVirtualPortgroup):
        return card.NetworkBackingInfo(deviceName=found.name, network=found)
    switch: Any = found.config.distributedVirtualSwitch
    port = vim.dvs.PortConnection(portgroupKey=found.key, switchUuid=switch.uuid)
    return card.DistributedVirtualPortBackingInfo(port=port)


def _devices(gibibytes: int, network: Any) -> list[Any]:
    """Return a controller, a thin disk and a NIC for which installers need no extra driver."""
    kinds: Any = vim.vm.device
    controller = kinds.VirtualLsiLogicSASController(key=-1, sharedBus="noSharing")
    file = kinds.VirtualDisk.FlatVer2BackingInfo(diskMode="persistent", thinProvisioned=True)
    disk = kinds.VirtualDisk(key=-2, controllerKey=-1, unitNumber=0, backing=file)
    disk.capacityInKB = gibibytes * 2**20
    plugged = kinds.VirtualDevice.ConnectInfo(startConnected=True)
    nic = kinds.VirtualE1000e(key=-3, backing=network, connectable=plugged)
    return [
        kinds.VirtualDeviceSpec(operation="add", device=controller),
        kinds.VirtualDeviceSpec(operation="add", device=disk, fileOperation="create"),
        kinds.VirtualDeviceSpec(operation="add", device=nic),
    ]
