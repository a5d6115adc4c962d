"""`bob launch` with a cloud image: from the request to a login."""

from __future__ import annotations

import re
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from bob.cloud import host_groups
from bob.cloud.defaults import Size
from bob.errors import UsageError
from bob.vms import guest_ssh, launch, machines
from bob.vms.machines import Machine
from bob.vms.nics import Nic
from bob.vms.session import Session
from bob.vms.ssh_key import Key

if TYPE_CHECKING:
    from bob.diskimages.hardware import Choices


@dataclass(frozen=True)
class Launched:
    """A launched VM, with the monotonic times at which it started and SSH responded.

    `untested` is the reason why the login was not tested, if any.
    """

    machine: Machine
    started: float
    answered: float
    untested: str


def pci_specs(aliases: Sequence[str]) -> dict[str, str]:
    """Return the flavor extra specs for PCI passthrough. Raises `UsageError`."""
    if wrong := [each for each in aliases if not re.fullmatch(r"[\w-]{1,40}", each)]:
        raise UsageError(f"--pci {wrong[0]!r} is not an alias", cure="See: bob config get nova")
    wanted = ",".join(f"{alias}:{count}" for alias, count in sorted(Counter(aliases).items()))
    return {"pci_passthrough:alias": wanted} if wanted else {}


def hardware_specs(image: Any, chosen: Choices) -> dict[str, str]:
    """Return the flavor extra specs for Secure Boot and a TPM.

    Firmware and bus are image properties, so a conflicting choice raises `UsageError`.
    """
    has = machines.properties(image).get("hw_firmware_type", "bios"), image.hw_disk_bus or "virtio"
    wanted = "uefi" if chosen.secure_boot else chosen.firmware, chosen.bus
    for option, own, other in zip(("--firmware", "--bus"), has, wanted, strict=True):
        if other not in ("", own):
            raise UsageError(
                f"the image {image.name} is set up for {own}",
                cure=f"Add it again: bob images add FILE {option} {other}",
            )
    specs = {"hw:tpm_version": "2.0", "hw:tpm_model": "tpm-crb"} if chosen.tpm else {}
    return specs | ({"os:secure_boot": "required"} if chosen.secure_boot else {})


def new_request(
    session: Session,
    names: tuple[str, ...],
    size: Size,
    key: Key | None,
    *,
    network: str,
    user_data: bytes,
    ports: tuple[int, ...],
    apart: str,
    pci: Sequence[str] = (),
    together: str = "",
    host_group: str = "",
) -> launch.LaunchRequest:
    """Build the request for VMs with one NIC, on the named or the default network."""
    if apart and together:
        raise UsageError("--apart and --together exclude each other", cure="Give one of them.")
    (found,), checksums = session.networks([network])
    return launch.LaunchRequest(
        names,
        size,
        (Nic(found),),
        key,
        user_data,
        ports,
        apart=apart,
        together=together,
        specs=pci_specs(pci) | host_groups.specs(host_group),
        software_checksums=checksums,
        on_ceph=session.on_ceph,
    )


def run(
    session: Session,
    request: launch.LaunchRequest,
    image: Any,
    chosen: Choices | None,
    *,
    wait: bool,
    connect: Callable[[Machine], Machine] | None = None,
) -> Iterator[Launched]:
    """Launch the VMs and yield each when it is ready. With `wait`, wait for SSH.

    `connect` makes a running VM reachable, and returns it with that address.
    """
    cloud, say, key = session.cloud, session.say, request.key
    if chosen:
        request = replace(request, specs={**request.specs, **hardware_specs(image, chosen)})
    properties = {**machines.properties(image), "architecture": image.architecture or ""}
    flavor = launch.check(cloud, request, session.warn, properties)
    servers = list(launch.start(cloud, request, image, flavor))
    running = [(launch.await_running(cloud, s, request, say), time.monotonic()) for s in servers]
    for machine, started in running:
        launch.await_floating_ip(cloud, machine, request)
        machine = connect(machine) if connect else machine
        untested = "Bob did not wait for the guest"
        if wait and key and image.os_type != "windows" and image.disk_format != "iso":
            machine = launch.with_address(cloud, machine, request.nics[0].network, say)
            works = guest_ssh.await_login(machine, key, say)
            untested = "" if works else guest_ssh.untested(machine, key)
        yield Launched(machine, started, time.monotonic(), untested)
