"""Simulated hypervisors: a second nova-compute on each host of a cloud, with Nova's fake driver.

They offer no disk, which keeps ordinary VMs away. Only they take VMs of `image`.
"""

from __future__ import annotations

import inspect
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from sidecars.compute import allocations
from sidecars.compute.capacity import NO_DISK
from sidecars.compute.units import CA, COMPUTE, CONFIG, INSIDE
from tests.lab import tiny_guest
from tests.lab.clouds import Cloud
from tests.lab.harness import LONG, await_true

UNIT, STATE = "fake-compute", "/var/lib/nova/fake"
PROGRAM = Path(__file__).with_name("fake_compute.py")
SETTINGS = """\
[DEFAULT]
host = {name}
state_path = {state}
compute_driver = fake.FakeDriverWithoutFakeNodes
disk_allocation_ratio = {no_disk}
"""


def image(api: Any) -> Any:
    return tiny_guest.image(api, "simulated", hypervisor_type="fake")


@contextmanager
def running(cloud: Cloud) -> Iterator[list[str]]:
    """Yields their names. Delete their VMs before the end."""
    api = cloud.openstack()
    names = {f"fake-{node.name}": node.name for node in cloud.lab.sandbox.nodes}
    try:
        for name, node in names.items():
            _start(cloud, node, name)
        await_true(
            lambda: _ready(api) >= names.keys(),
            what="the simulated hypervisors are up", deadline=LONG, interval=3.0,
        )  # fmt: skip
        yield [*names]
    finally:
        for node in names.values():
            cloud.lab.on(node, f"systemctl stop {UNIT}", check=False)
        for name, node in names.items():
            for agent in api.network.agents(host=name):
                api.network.delete_agent(agent)
            for service in api.compute.services(host=name):
                api.compute.delete_service(service)
            cloud.lab.on(node, f"rm -r {STATE}")


def spawned(cloud: Cloud, since: float) -> list[str]:
    """The id of each VM that a driver has spawned, as often as it has."""
    read = (
        f"journalctl -q -o cat -u {UNIT} --since @{since:.0f}"
        r" | sed -n 's/.*\[instance: \(.*\)\] Took .* to spawn the instance.*/\1/p'"
    )
    return [vm for node in cloud.lab.sandbox.nodes for vm in cloud.lab.on(node.name, read).split()]


def _start(cloud: Cloud, node: str, name: str) -> None:
    settings = SETTINGS.format(name=name, state=STATE, no_disk=NO_DISK)
    cloud.lab.on(
        node,
        f"systemctl stop {UNIT}; mkdir -p {STATE}/instances;"
        f" printf %s {shlex.quote(settings)} >{STATE}/nova.conf;"
        f" printf %s {shlex.quote(inspect.getsource(allocations))} >{STATE}/allocations.py;"
        f" printf %s {shlex.quote(PROGRAM.read_text())} >{STATE}/compute.py",
    )
    root = cloud.lab.on(node, f"systemctl show --value -p RootDirectory {COMPUTE}").strip()
    place = INSIDE.format(root=root, config=CONFIG).splitlines()
    cloud.lab.run(node, [
        "systemd-run", "--quiet", "--collect", f"--unit={UNIT}",
        f"--setenv=REQUESTS_CA_BUNDLE=/etc/bob/{CA}", "--property=TimeoutStopSec=10",
        *(f"--property={line}" for line in place), "/usr/bin/python3", f"{STATE}/compute.py",
        "--config-file", "/etc/bob/nova.conf", "--config-file", f"{STATE}/nova.conf",
    ])  # fmt: skip


def _ready(api: Any) -> set[str]:
    """The hosts that are mapped to a cell, and on which Neutron binds ports."""
    mapped = {each.name for each in api.compute.hypervisors() if each.state == "up"}
    return mapped & {agent.host for agent in api.network.agents() if agent.is_alive}
