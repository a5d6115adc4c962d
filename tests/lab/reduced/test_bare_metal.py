"""A machine without a system becomes a server: by its BMC, by the network, and by Nova."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from bob.cloud import defaults
from tests.contract.computeha.simulated_bmc import PASSWORD
from tests.lab.bare_machine import MAC, BareMachine, bare_machine
from tests.lab.clouds import BUILD_SECONDS, Cloud, said
from tests.lab.harness import LONG, await_true

pytestmark = [
    pytest.mark.services,
    pytest.mark.alone,
    pytest.mark.full,
    pytest.mark.timeout(2 * BUILD_SECONDS),
]
SERVER = "db1"
BOOTS = 2 * LONG  # on an emulated processor


def forget_all(cloud: Cloud) -> None:
    """Remove what the test has made, however far it came."""
    api: Any = cloud.openstack()
    if server := api.compute.find_server(SERVER, ignore_missing=True):
        api.compute.delete_server(server)
    metal = api.baremetal
    for node in metal.nodes():
        metal.set_node_maintenance(node, "the test is over")
        metal.delete_node(node)


@pytest.fixture(scope="module")
def machine(cloud: Cloud, tmp_path_factory: pytest.TempPathFactory) -> Iterator[BareMachine]:
    cloud.bob("deploy", "ironic", "--yes", seconds=2 * BUILD_SECONDS)
    with bare_machine(cloud.lab.sandbox.layout, tmp_path_factory.mktemp("bare")) as made:
        forget_all(cloud)
        yield made
        forget_all(cloud)
    for name in ("ironic", "ironic-agent"):
        cloud.bob("undeploy", name, "--yes")


def test_it_gets_a_system_and_its_owner_logs_in(
    cloud: Cloud, machine: BareMachine, key: str
) -> None:
    api: Any = cloud.openstack()
    node = api.baremetal.create_node(
        name="rack1", driver="ipmi", resource_class="metal",
        driver_info={
            "ipmi_address": machine.address, "ipmi_username": "admin", "ipmi_password": PASSWORD,
            "ipmi_cipher_suite": "3",
        },
        properties={"cpu_arch": "x86_64", "capabilities": "boot_mode:bios"},
    )  # fmt: skip
    api.baremetal.create_port(node_id=node.id, address=MAC)
    for step in ("manage", "provide"):  # the latter starts the agent, which erases the disk
        api.baremetal.set_node_provision_state(node, step, wait=True, timeout=BOOTS)
    place = f"/resource_providers/{node.id}/inventories/CUSTOM_METAL"
    await_true(
        lambda: api.placement.get(place).json()["reserved"] == 0,
        what="Nova knows that it is free", deadline=LONG, interval=2.0,
    )  # fmt: skip
    network = defaults.find_network(api)
    server = api.compute.create_server(
        name=SERVER, flavor_id=api.compute.find_flavor("metal").id,
        image_id=defaults.find_image(api, defaults.IMAGE).id, networks=[{"uuid": network.id}],
        key_name=defaults.ensure_key(api, Path(f"{key}.pub").read_text()), config_drive=True,
    )  # fmt: skip
    # Nova reports a failed deployment only after the cleaning, which clears the node's last_error.
    api.baremetal.wait_for_nodes_provision_state([node], "active", timeout=2 * BOOTS)
    api.compute.wait_for_server(server, wait=LONG)
    (port,) = api.network.ports(device_id=server.id)
    there = {"address": port.fixed_ips[0]["ip_address"]}
    await_true(lambda: said(there, key, "hostname") == SERVER, what="a login", deadline=BOOTS)
    api.compute.delete_server(server)  # then the agent starts, erases the disk, and stops
    await_true(
        lambda: api.baremetal.get_node(node.id).provision_state == "available",
        what="it is free again", deadline=2 * BOOTS, interval=5.0,
    )  # fmt: skip
