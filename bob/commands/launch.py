"""`bob launch`: boot a VM, and print the SSH command to log in to it."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Annotated, Any

import typer

from bob import console
from bob.commands import _vm_options as options
from bob.commands._cloud import CloudOption, connect, tell
from bob.commands._vm_view import on_host
from bob.console import Format, OutputOption
from bob.errors import UsageError
from bob.vms import values

if TYPE_CHECKING:
    from bob.vms.launching import Launched
    from bob.vms.ssh_key import Key

SCHEMA = "bob/launch/1"
MOST = 50  # VMs per command


def launch(
    name: Annotated[str, typer.Argument(help="The VM's name. Default: vm1, vm2 …")] = "",
    cores: options.CoresOption = 1,
    memory: options.MemoryOption = "2GB",
    disk: options.DiskOption = "10GB",
    image: Annotated[
        str, typer.Option(metavar="NAME", help="The image; see bob images add. Default: Debian.")
    ] = "",
    iso: Annotated[
        str, typer.Option(metavar="FILE|URL|IMAGE", help="Install from this onto an empty disk.")
    ] = "",
    key: options.KeyOption = None,
    user_data: options.UserDataOption = None,
    opened: options.OpenOption = None,
    network: options.NetworkOption = "",
    count: Annotated[int, typer.Option(min=1, max=MOST, help="The number of VMs.")] = 1,
    apart: Annotated[
        str, typer.Option(metavar="GROUP", help="Never share a host with a VM of this group.")
    ] = "",
    pci: Annotated[
        list[str] | None, typer.Option(metavar="ALIAS", help="Pass a PCI device through.")
    ] = None,
    firmware: options.FirmwareOption = None,
    secure_boot: options.SecureBootOption = False,
    tpm: options.TpmOption = False,
    bus: options.BusOption = None,
    max_unpacked: options.UnpackedOption = options.MAX_UNPACKED,
    no_wait: options.NoWaitOption = False,
    cluster: CloudOption = None,
    output: OutputOption = Format.TEXT,
    shared_ip: Annotated[
        bool,
        typer.Option(
            "--shared-ip", help="Forward its ports from the project's shared floating IP."
        ),
    ] = False,
    together: Annotated[
        str, typer.Option(metavar="GROUP", help="Share a host with the VMs of this group.")
    ] = "",
    host_group: Annotated[
        str, typer.Option(metavar="NAME", help="Run only on the hosts of this host group.")
    ] = "",
) -> None:
    """Boot a VM and wait until SSH login works."""
    from bob.actions import direct
    from bob.cloud import access
    from bob.cloud.defaults import Size
    from bob.cloud.user_data import read
    from bob.diskimages.files import workspace
    from bob.project_services import on_vms
    from bob.vms import installing, launching

    if iso and image:
        raise UsageError("--iso and --image exclude each other", cure="Give one of them.")
    size = Size(cores or 1, values.parse_memory(memory), values.parse_disk(disk))
    content, ports = read(user_data), values.parse_ports(opened)
    chosen, specs = options.choices(firmware, secure_boot, tpm, bus), values.split(pci)
    began, made = time.monotonic(), []
    shown = {"cores": cores, "memory": memory, "disk": disk, "image": image, "network": network}
    with (
        connect(cluster, writes=True) as session,
        direct.launching(session, name, count, shown) as names,
    ):
        own = options.ssh_key(key)
        session.say("querying the cloud")
        request = launching.new_request(
            session,
            names,
            size,
            own,
            network=network,
            user_data=content,
            ports=ports,
            apart=apart,
            pci=specs,
            together=together,
            host_group=host_group,
        )
        found = None if iso else session.image(image, size)
        if found and found.disk_format == "iso" and access.has(session.cloud, access.VOLUMES):
            iso = found.id
        request, forward = on_vms.sharing(session, request) if shared_ip else (request, None)
        if iso:
            with workspace(values.parse_limit(max_unpacked), session.say) as work:
                launched = iter(installing.install(session, request, iso, chosen, work, forward))
        else:
            launched = launching.run(
                session, request, found, chosen, wait=not no_wait, connect=forward
            )
        for each in launched:
            made.append(_row(each, own, began))
            if output is Format.TEXT:
                _draw(each, own, made[-1], installer=bool(iso))
    console.emit({"schema": SCHEMA, "machines": made}, output, lambda: None)


def _row(launched: Launched, key: Key, began: float) -> dict[str, Any]:
    from bob.vms.guest_ssh import ssh_line

    machine = launched.machine
    return {
        "name": machine.name,
        "id": machine.id,
        "host": machine.host,
        "address": machine.address,
        "ssh": ssh_line(machine, key),
        "tried": not launched.untested,
        "started": round(launched.started - began, 1),
        "answered": round(launched.answered - began, 1),
    }


def _draw(launched: Launched, key: Key, row: dict[str, Any], *, installer: bool) -> None:
    vm = launched.machine
    tell(f"{vm.name}: {vm.image}, {vm.size}" + ("" if installer else f", your key {key.name}"))
    answers = "is reachable at" if row["tried"] else "has the address"
    where = f" and {answers} {vm.address}" if vm.address else ""
    tell(f"{f'{vm.name} is running{on_host(vm)}{where}.':60} {row['answered']:.0f} s")
    if launched.untested and not installer:
        console.err.print(f"[dim]SSH login was not tested: {launched.untested}.[/]")
    tell(f"  bob vm console {vm.name} --web" if installer else f"  {row['ssh']}")
