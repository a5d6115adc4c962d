"""`bob metal`: provision bare-metal machines."""

from __future__ import annotations

from dataclasses import asdict
from typing import Annotated

import typer

from bob import units
from bob.commands import _vm_options
from bob.commands._actions import operate, scene_of, show
from bob.commands._cluster import ClusterOption
from bob.commands._operation import Options, operation
from bob.commands._passphrase import ask_secret
from bob.console import Format, OutputOption

NameArgument = Annotated[str, typer.Argument(metavar="NAME", help="The machine's name.")]

app = typer.Typer(no_args_is_help=True, help="Provision bare-metal machines.")


def register(parent: typer.Typer) -> None:
    """Add `bob metal`."""
    parent.add_typer(app, name="metal")


@app.command()
@operation()
def add(
    name: NameArgument,
    bmc: Annotated[
        str,
        typer.Argument(
            metavar="BMC", help="ipmi://USER@ADDRESS or redfish://USER@ADDRESS[/SYSTEM]."
        ),
    ],
    mac: Annotated[str, typer.Option(help="The MAC address of its NIC on mgmt.")],
    firmware: Annotated[str, typer.Option(metavar="uefi|bios", help="How it boots.")] = "uefi",
    fingerprint: Annotated[
        str, typer.Option(metavar="SUM", help="Redfish: trust the certificate with this SHA-256.")
    ] = "",
    cipher_suite: Annotated[
        int | None, typer.Option(metavar="N", help="IPMI: if the BMC cannot negotiate one.")
    ] = None,
    *,
    options: Options,
) -> None:
    """Enroll a machine that is powered off, and inspect it. Prompts for the BMC's password."""
    operate(
        options,
        "add-metal",
        name=name,
        bmc=bmc,
        password=ask_secret("Password of the BMC", twice=False),
        mac=mac,
        firmware=firmware,
        fingerprint=fingerprint,
        cipher_suite=cipher_suite,
    )


@app.command()
def ls(cluster: ClusterOption = None, output: OutputOption = Format.TEXT) -> None:
    """List the machines with their state and hardware."""
    from bob.metal import machines

    scene = scene_of(cluster)
    machines.require(scene.consul)
    found = machines.listed(scene.api())
    cells = (
        (
            each.name,
            f"{each.state}: {each.error}" if each.error else each.state,
            each.power,
            each.bmc,
            each.cores or None,
            units.binary(each.memory) if each.memory else None,
            ", ".join(map(units.decimal, each.disks)),
        )
        for each in found
    )
    titles = "NAME, STATE, POWER, BMC, CORES, MEMORY, DISKS"
    show("metal-machines", [*map(asdict, found)], output, titles, cells)


@app.command()
@operation()
def install(
    name: NameArgument,
    image: Annotated[str, typer.Argument(metavar="IMAGE", help="See bob images add.")],
    key: _vm_options.KeyOption = None,
    project: Annotated[str, typer.Option(metavar="NAME", help="Its owner. Default: admin.")] = "",
    *,
    options: Options,
) -> None:
    """Install an image on a machine. Then log in with bob vm ssh NAME."""
    from bob.cloud.defaults import key_name
    from bob.vms.guest_ssh import remember_key

    own = _vm_options.ssh_key(key)
    remember_key(own, key_name(own.public))
    operate(options, "install-metal", name=name, image=image, project=project, key=own.public)


@app.command()
@operation()
def release(name: NameArgument, options: Options) -> None:
    """Erase all disks of a machine, and make it available."""
    operate(options, "release-metal", name=name)


@app.command()
@operation()
def rm(name: NameArgument, options: Options) -> None:
    """Remove a machine that is not in use. Its disks stay as they are."""
    operate(options, "remove-metal", name=name)
