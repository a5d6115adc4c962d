"""`bob vm import`."""

from __future__ import annotations

from collections.abc import Sequence
from ipaddress import IPv4Address
from shlex import quote
from typing import TYPE_CHECKING, Annotated

import typer

from bob import console
from bob.commands import _vm_options as options
from bob.commands import _vm_view
from bob.commands._cloud import CloudOption, connect, spinner, tell, warn
from bob.commands._passphrase import ask_secret
from bob.commands._tables import table
from bob.console import Format, OutputOption
from bob.errors import UsageError
from bob.vms import values

if TYPE_CHECKING:
    from bob.diskimages.appliance import Appliance
    from bob.diskimages.vcenter import Entry
    from bob.vms.machines import Machine

VCENTER = "vcenter://"
LIST_SCHEMA = "bob/vcenter/1"


def import_(
    sources: Annotated[
        list[str],
        typer.Argument(
            metavar="SOURCE...",
            help="An OVA, an OVF, a VMX or disks, as files, a directory or URLs; or "
            "vcenter://USER@HOST/VM. Without /VM it lists the vCenter.",
        ),
    ],
    name: Annotated[str, typer.Option(help="The VM's name. Default: its old one.")] = "",
    vm: Annotated[
        list[str] | None,
        typer.Option(metavar="NAME", help="Import only this VM of an OVF with several."),
    ] = None,
    cores: options.CoresOption = None,
    memory: options.MemoryOption = None,
    network: Annotated[
        list[str] | None, typer.Option(metavar="NAME", help="The network of each NIC, in order.")
    ] = None,
    address: Annotated[
        str, typer.Option(metavar="IP", help="The first NIC's address, if it is static.")
    ] = "",
    new_macs: Annotated[
        bool, typer.Option("--new-macs", help="For a copy that runs beside the original.")
    ] = False,
    opened: options.OpenOption = None,
    user: Annotated[str, typer.Option(help="The login user, for bob vm ssh and password.")] = "",
    key: options.KeyOption = None,
    firmware: options.FirmwareOption = None,
    secure_boot: options.SecureBootOption = False,
    tpm: options.TpmOption = False,
    bus: options.BusOption = None,
    checksum: options.SumOption = "",
    max_unpacked: options.UnpackedOption = options.MAX_UNPACKED,
    snapshot: Annotated[
        str, typer.Option(metavar="NAME", help="vCenter: import this snapshot; the VM may run.")
    ] = "",
    thumbprint: Annotated[
        str, typer.Option(metavar="SUM", help="vCenter: trust the certificate with this SHA-256.")
    ] = "",
    cluster: CloudOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Import a VM with its CPUs, memory, firmware, disks and MAC addresses, and boot it."""
    from bob.actions import direct
    from bob.diskimages.files import workspace
    from bob.diskimages.sources import read_all
    from bob.vms import importing

    settings = importing.Settings(
        options.choices(firmware, secure_boot, tpm, bus),
        options.ssh_key(key),
        name,
        cores or 0,
        values.parse_memory(memory),
        values.split(network),
        _address(address),
        values.parse_ports(opened),
        new_macs,
        user,
    )
    with spinner() as say, workspace(values.parse_limit(max_unpacked), say) as work:
        if sources[0].startswith(VCENTER):
            from bob.diskimages import vcenter

            if sources[1:] or vm:
                raise UsageError(
                    "one VM is imported at a time",
                    cure="Name it in the URL, and quote a name with spaces.",
                )
            place = vcenter.Address.parse(sources[0])
            password = ask_secret(f"Password of {place.user}", twice=False)
            with vcenter.connected(place, password, thumbprint) as server:
                entries = server.entries()
                if not (entry := place.vm_among(entries)):
                    _list(entries, output)
                    return
                with connect(cluster, writes=True, say=say) as session:  # fail before downloading
                    session.free_names(name or importing.vm_name(entry.path.rpartition("/")[2]))
                    session.networks(settings.networks)
                guests = [server.export(entry, snapshot, work)]
        else:
            guests = read_all(sources, work, checksum, vm or ())
        made: list[tuple[Machine, dict[str, str]]] = []
        title = f"Import {name or ', '.join(each.name[:64] for each in guests)}"
        try:  # the audit log does not name the source, whose URL may contain a secret
            with (
                connect(cluster, writes=True, say=say) as session,
                direct.logged(session, title, "bob vm import SOURCE"),
            ):
                made.extend(importing.create_all(session, guests, settings, work))
        finally:
            if 0 < len(made) < len(guests):
                rest = " ".join(f"--vm {quote(each.name)}" for each in guests[len(made) :])
                warn(f"imported: {', '.join(m.name for m, _ in made)}. For the rest, add {rest}")
    _report(guests, made, output)


def _report(
    guests: Sequence[Appliance], made: Sequence[tuple[Machine, dict[str, str]]], output: Format
) -> None:
    """Print the imported VMs. JSON output repeats the first VM's hardware at the top level."""
    hardware = [
        {
            "firmware": properties.get("hw_firmware_type", "bios"),
            "bus": properties["hw_disk_bus"],
            "disks": len(guest.disks),
        }
        for guest, (_, properties) in zip(guests, made, strict=True)
    ]
    if output is not Format.TEXT:
        _vm_view.report([machine for machine, _ in made], output, **hardware[0], hardware=hardware)
        return
    for (machine, _), facts in zip(made, hardware, strict=True):
        _vm_view.report([machine], output)
        told = ", ".join(f"{key} {value}" for key, value in facts.items())
        tell(f"  {told}, MAC {', '.join(machine.macs) or 'kept'}")
        tell(f"  bob vm console {machine.name} --web")


def _address(text: str) -> IPv4Address | None:
    try:
        return IPv4Address(text) if text else None
    except ValueError as error:
        raise UsageError(f"--address: {error}", cure="Write it like 10.0.0.50") from error


def _list(entries: list[Entry], output: Format) -> None:
    fields = "kind", "path", "state", "cores", "memory"
    rows = [{field: getattr(each, field) for field in fields} for each in entries]
    drawn = table(
        ("KIND", "PATH", "STATE", "CORES", "MEMORY MiB"), (each.values() for each in rows)
    )
    console.emit({"schema": LIST_SCHEMA, "entries": rows}, output, lambda: console.out.print(drawn))
