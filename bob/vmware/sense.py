"""Reads a vCenter's inventory, and the hardware of VMs that are to be imported."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any
from urllib.parse import unquote, urlencode

from pyVmomi import vim

from bob.diskimages import vcenter
from bob.diskimages.vcenter import CORES, MEMORY, STATE, Vcenter
from bob.vmware import items
from bob.vmware.items import Details, Item, Snapshot
from bob.vmware.report import Guest

CONNECTION, ON_HOST, IS_TEMPLATE = (
    "runtime.connectionState",
    "runtime.host",
    "summary.config.template",
)
ADDRESS, SYSTEM = "guest.ipAddress", "summary.config.guestFullName"
HOST_CORES, HOST_BYTES = "summary.hardware.numCpuCores", "summary.hardware.memorySize"
STATES = {"poweredOn": items.RUNNING, "poweredOff": items.STOPPED}
KINDS = {
    vim.Datacenter: items.DATA_CENTER,
    vim.ClusterComputeResource: items.CLUSTER,
    vim.HostSystem: items.HOST,
    vim.VirtualMachine: items.VM,
    vim.Datastore: items.DATASTORE,
    vim.Network: items.NETWORK,
}


def inventory(server: Vcenter) -> list[Item]:
    """List all objects by path, with one request."""
    of_vm = [STATE, CORES, MEMORY, CONNECTION, ON_HOST, IS_TEMPLATE, ADDRESS, SYSTEM]
    known, found = server.properties(of_vm, [CONNECTION, HOST_CORES, HOST_BYTES]), []
    for managed, has in known.items():
        if kind := next((name for each, name in KINDS.items() if isinstance(managed, each)), ""):
            state = has.get(CONNECTION, "")
            state = has.get(STATE, state) if state in ("", "connected") else state
            item = Item(
                managed._moId,
                items.TEMPLATE if has.get(IS_TEMPLATE) else kind,
                unquote(has["name"]),
                vcenter.path_of(managed, known),
                STATES.get(state, str(state)),
                known.get(has.get(ON_HOST), {}).get("name", ""),
                int(has.get(CORES) or has.get(HOST_CORES) or 0) or None,
                has.get(MEMORY) or has.get(HOST_BYTES, 0) // 2**20 or None,
                has.get(ADDRESS) or "",
                has.get(SYSTEM) or "",
            )
            found.append(item)
    return sorted(found, key=lambda each: each.path)


def details(server: Vcenter, vm: Item) -> Details:
    """Read a VM's snapshots, and build its console links."""
    trees = vcenter.snapshots(server.managed(vim.VirtualMachine, vm.id))
    place = f"{server.address.host}:{server.address.port}"
    query = {"vmId": vm.id, "vmName": vm.name, "serverGuid": server.instance, "locale": "en-US"}
    return Details(
        [Snapshot(e.snapshot._moId, unquote(e.name), e.createTime.timestamp()) for e in trees],
        f"https://{place}/ui/webconsole.html?{urlencode(query)}",
        f"vmrc://{place}/?{urlencode({'moid': vm.id})}",
    )


def origin(server: Vcenter, vm: str) -> str:
    """Return an id for a VM that is unique among all vCenters."""
    return f"{server.instance}/{vm}"


def guest(server: Vcenter, vm: Item, known: Sequence[Item], snapshot: str) -> Guest:
    """Describe a VM, or its snapshot of this name."""
    source = server.managed(vim.VirtualMachine, vm.id)
    ident, kinds = origin(server, vm.id), vim.vm.device
    if snapshot:
        if len(found := [e for e in vcenter.snapshots(source) if unquote(e.name) == snapshot]) != 1:
            return Guest(
                vm, ident, obstacles=(f"it has {len(found)} snapshots named {snapshot!r}",)
            )
        source = found[0].snapshot
    if (config := source.config) is None:
        return Guest(vm, ident, obstacles=("vCenter cannot read its configuration",))
    devices = config.hardware.device
    disks = [each for each in devices if isinstance(each, kinds.VirtualDisk)]
    nics = [each for each in devices if isinstance(each, kinds.VirtualEthernetCard)]
    return Guest(
        vm,
        ident,
        disks=tuple(each.capacityInKB * 1024 for each in disks),
        networks=tuple(_network(each, known) for each in nics),
        macs=tuple((each.macAddress or "").lower() for each in nics),
        obstacles=tuple(dict.fromkeys(_obstacles(config, disks))),
        left_out=tuple(vcenter.left_out(devices)),
    )


def _network(nic: Any, known: Sequence[Item]) -> str:
    if port := getattr(nic.backing, "port", None):
        return next((e.name for e in known if e.id == port.portgroupKey), str(port.portgroupKey))
    name = getattr(nic.backing, "deviceName", "") or getattr(nic.backing, "opaqueNetworkId", "")
    return unquote(name or "none")


def _obstacles(config: Any, disks: Sequence[Any]) -> Iterator[str]:
    if not disks:
        yield "it has no disk"
    if config.keyId or any(isinstance(e, vim.vm.device.VirtualTPM) for e in config.hardware.device):
        yield "vSphere exports no VM that is encrypted or has a TPM"
    for backing in (each.backing for each in disks):
        if "RawDisk" in type(backing).__name__:
            yield "it has a raw device mapping"
        elif "independent" in (getattr(backing, "diskMode", "") or ""):
            yield "it has an independent disk"
        if getattr(backing, "sharing", "") == "sharingMultiWriter":
            yield "it shares a disk with other VMs"
