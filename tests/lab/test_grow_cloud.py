"""A cloud of one host grows to three, as docs/nodes.md describes it."""

from __future__ import annotations

import pytest
import yaml

from bob.cloud import room
from tests.lab import day_two
from tests.lab.clouds import BUILD_SECONDS, Cloud, new_key, said
from tests.lab.harness import LONG, Lab, await_true

pytestmark = [
    pytest.mark.nodes,
    pytest.mark.alone,
    pytest.mark.full,
    pytest.mark.timeout(4 * BUILD_SECONDS),
]
BOOTED = "cat /proc/sys/kernel/random/boot_id"


def start_with_one_host(cloud, file):
    day_two.init_one_host(cloud, file, ceph=False)
    cloud.bob("deploy", "cloud", "--yes", seconds=2 * BUILD_SECONDS)


def add_hosts(cloud, file):
    inventory = yaml.safe_load(file.read_text())
    for node in yaml.safe_load(cloud.lab.inventory.read_text())["nodes"][1:]:
        addresses = {name: node["addresses"][name] for name in inventory["networks"]}
        own = {"name": node["name"], "zone": node["name"], "disks": node["disks"]}
        inventory["nodes"].append({**inventory["nodes"][0], **own, "addresses": addresses})
    file.write_text(yaml.safe_dump(inventory))
    cloud.bob("add-node", "n2", "n3", "-f", str(file), "--yes")
    return inventory


def grow(cloud, file):
    inventory = add_hosts(cloud, file)
    await_true(
        lambda: sum(node["server"] for node in cloud.lab.status()["nodes"]) == 3,
        what="three servers", deadline=3 * LONG, interval=5.0,
    )  # fmt: skip
    del inventory["single_server"]
    inventory["nodes"][0]["disks"] = ["empty"]
    file.write_text(yaml.safe_dump(inventory | {"compute_ha": {}}))
    cloud.lab.patiently("apply", "-f", str(file), "--yes")
    cloud.bob("deploy", "cloud", "--yes", seconds=2 * BUILD_SECONDS)


def move_to_ceph(cloud, vm):
    compute = cloud.openstack().compute
    compute.stop_server(vm["id"])
    compute.wait_for_server(compute.get_server(vm["id"]), "SHUTOFF", wait=LONG)
    compute.shelve_server(vm["id"])
    compute.wait_for_server(compute.get_server(vm["id"]), "SHELVED_OFFLOADED", wait=3 * LONG)
    compute.unshelve_server(vm["id"])
    compute.wait_for_server(compute.get_server(vm["id"]), wait=3 * LONG)


def test_its_vm_runs_on_and_can_follow_the_new_ones_to_ceph(sandbox_factory, tmp_path):
    lab = Lab(sandbox_factory("grow", 3), tmp_path / "state")
    cloud, key, file = Cloud(lab), new_key(tmp_path), tmp_path / "cluster.yaml"
    start_with_one_host(cloud, file)
    old = cloud.launch(key)
    boot = said(old, key, f"{BOOTED} | sudo tee /kept && sudo sync")

    grow(cloud, file)
    status = lab.sound(deadline=3 * LONG)
    assert sum(node["server"] for node in status["nodes"]) == 3
    counts = {service["name"]: service["healthy"] for service in status["services"]}
    assert [counts[name] for name in ("mariadb", "rabbitmq", "compute", "ceph")] == [3] * 4
    assert await_true(lambda: said(old, key, BOOTED), what="it answers", deadline=LONG) == boot
    new = cloud.launch(key)
    assert new["host"] != "n1"
    assert f"{new['id']}_disk" in lab.on("n1", "rbd ls vms")

    move_to_ceph(cloud, old)
    assert f"{old['id']}_disk" in lab.on("n1", "rbd ls vms")
    await_true(lambda: said(old, key, "cat /kept") == boot, what="its data", deadline=2 * LONG)
    await_true(
        lambda: not any(each.closed for each in room.look(cloud.openstack())),
        what="n1 takes VMs again", deadline=LONG, interval=5.0,
    )  # fmt: skip
