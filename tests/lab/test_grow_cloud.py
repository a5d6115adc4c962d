"""A cloud of one host grows to three, as docs/nodes.md describes it."""

from __future__ import annotations

import json

import pytest
import yaml

from tests.lab.clouds import BUILD_SECONDS, SMALL, Cloud, new_key, said
from tests.lab.harness import LONG, Lab, await_true

pytestmark = [
    pytest.mark.nodes,
    pytest.mark.alone,
    pytest.mark.full,
    pytest.mark.timeout(4 * BUILD_SECONDS),
]
BOOTED = "cat /proc/sys/kernel/random/boot_id"


def test_its_vm_runs_on_and_new_ones_are_on_ceph(sandbox_factory, tmp_path):
    lab = Lab(sandbox_factory("grow", 3), tmp_path / "state")
    cloud, key, file = Cloud(lab), new_key(tmp_path), tmp_path / "cluster.yaml"
    first = f"root@{lab.sandbox.node('n1').addresses['mgmt']}"
    login = ("--key", str(lab.sandbox.layout.ssh_key), "--file", str(file))
    lab.bob("init", first, *login, "--cluster", lab.sandbox.name, "--yes")
    cloud.bob("deploy", "cloud", "--yes", seconds=2 * BUILD_SECONDS)
    (old,) = json.loads(cloud.bob("launch", "--key", key, *SMALL, "-o", "json"))["machines"]
    boot = said(old, key, BOOTED)

    inventory = yaml.safe_load(file.read_text())
    for node in yaml.safe_load(lab.inventory.read_text())["nodes"][1:]:
        addresses = {name: node["addresses"][name] for name in inventory["networks"]}
        own = {"name": node["name"], "addresses": addresses, "disks": node["disks"]}
        inventory["nodes"].append({**inventory["nodes"][0], **own})
    file.write_text(yaml.safe_dump(inventory))
    cloud.bob("add-node", "n2", "n3", "-f", str(file), "--yes")
    lab.patiently("deploy", "cloud", "--yes", "--cluster", lab.sandbox.name)

    status = lab.sound(deadline=3 * LONG)
    assert sum(node["server"] for node in status["nodes"]) == 3
    counts = {service["name"]: service["healthy"] for service in status["services"]}
    assert [counts[name] for name in ("mariadb", "rabbitmq", "compute", "ceph")] == [3] * 4
    assert await_true(lambda: said(old, key, BOOTED), what="it answers", deadline=LONG) == boot
    (new,) = json.loads(cloud.bob("launch", "--key", key, *SMALL, "-o", "json"))["machines"]
    assert f"{new['id']}_disk" in lab.on("n1", "rbd ls vms")
