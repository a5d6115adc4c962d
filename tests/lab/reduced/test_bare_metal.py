"""Emulated machines, from their BMC to a login and back to erased disks."""

import json
from pathlib import Path

import pytest

from bob.cloud import defaults
from bob.keys import METAL_PASSWORDS
from bob.state.cluster_records import ClusterRecords
from tests.contract.computeha.simulated_bmc import PASSWORD
from tests.lab import console
from tests.lab.bare_machine import DISKS, bare_machine, uefi_image
from tests.lab.clouds import BUILD_SECONDS, said
from tests.lab.end_state import consul
from tests.lab.everyday import inside, run, shown
from tests.lab.harness import LONG, await_true
from tests.web import browsing

pytestmark = [
    pytest.mark.services,
    pytest.mark.alone,
    pytest.mark.full,
    pytest.mark.timeout(2 * BUILD_SECONDS),
]
BOOTS = 2 * LONG  # on an emulated CPU
ERASE = "--yes", "--accept", "data-loss"


@pytest.fixture(scope="module")
def ironic(cloud):
    cloud.bob("deploy", "ironic", "--yes", seconds=2 * BUILD_SECONDS)
    yield (api := cloud.openstack().baremetal)
    for node in api.nodes():
        api.set_node_maintenance(node, "the test is over")
        api.delete_node(node)
    for port in (neutron := cloud.openstack().network).ports(device_owner="baremetal:none"):
        neutron.delete_port(port)
    for name in ("ironic", "ironic-agent"):
        cloud.bob("undeploy", name, "--yes")


def add(cloud, name, *words, password=PASSWORD):
    done = run(cloud, "metal", "add", name, *words, "--yes", text=password)
    return done.returncode, " ".join(done.stderr.split())


def listed(cloud):
    return {each["name"]: each for each in cloud.asked("metal", "ls")["metal_machines"]}


def test_redfish_and_uefi_in_the_console(cloud, ironic, key, tmp_path):
    admin = console.operator(cloud.lab)

    def finish(action, **fields):
        task = admin.json("POST", f"/actions/{action}?accept=data-loss", json=fields)
        cloud.bob("op", "watch", task["operation"], seconds=2 * BOOTS)

    if "metal-uefi" not in cloud.bob("images", "ls", "--vm").split():
        image = str(uefi_image(tmp_path))
        cloud.bob("images", "add", image, "--name", "metal-uefi", "--user", "debian")
    with bare_machine(cloud.lab.sandbox.layout, tmp_path / "db2", modern=True) as machine:
        assert machine.fingerprint in add(cloud, "db2", machine.bmc, "--mac", machine.mac)[1]
        login = {"bmc": machine.bmc, "password": PASSWORD, "fingerprint": machine.fingerprint}
        finish("add-metal", name="db2", mac=machine.mac, **login)
        refused = run(cloud, "metal", "install", "db2", defaults.IMAGE, "--key", key, *ERASE)
        assert "needs BIOS" in refused.stderr
        finish("install-metal", name="db2", image="metal-uefi", key=Path(f"{key}.pub").read_text())
        server, script = shown(cloud, "db2"), "test -d /sys/firmware/efi && hostname"
        await_true(lambda: said(server, key, script) == "db2", what="a login", deadline=BOOTS)
        web = console.find(cloud.lab)
        with browsing(tmp_path / "profile", web["urls"]) as browser:
            browser.log_in(web["link"])
            browser.go("metal")
            browser.shows("db2", "active", "QEMU")
            browser.inspect("metal")
        finish("release-metal", name="db2")
        assert all(map(machine.is_blank, DISKS))
        finish("remove-metal", name="db2")
    cloud.bob("images", "rm", "metal-uefi", "--yes")
    assert "db2" not in listed(cloud)


def test_ipmi_and_bios_by_commands(cloud, ironic, key, tmp_path):
    with bare_machine(cloud.lab.sandbox.layout, tmp_path / "db1", modern=False) as machine:
        words = "db1", machine.bmc, "--firmware", "bios", "--cipher-suite", "3", "--mac"
        nics = json.loads(cloud.lab.on("n2", "ip -json link"))
        own = next(each["address"] for each in nics if each["link_type"] == "ether")
        assert "the node n2" in add(cloud, *words, own)[1]
        assert "refused" in add(cloud, *words, machine.mac, password="wrong")[1]
        machine.power(on=True)
        assert "is running" in add(cloud, *words, machine.mac)[1]
        machine.power(on=False)
        assert "db1" not in listed(cloud)

        code, errors = add(cloud, *words, machine.mac)
        assert code == 0, errors
        found = listed(cloud)["db1"]
        assert (found["cores"], found["memory"], found["disks"]) == (1, 2**31, [5 << 30, 64 << 20])
        install = "metal", "install", "db1", defaults.IMAGE, "--key", key
        cloud.bob(*install, "--yes", code=6)
        assert not any(map(machine.is_blank, DISKS))
        assert not consul(cloud.lab).kv.keys(METAL_PASSWORDS)

        cloud.bob(*install, *ERASE, seconds=2 * BOOTS)
        write = "sudo dd if=/bin/sh of=/dev/vdb bs=1M seek=20 conv=fsync status=none && hostname"
        assert inside(cloud, "db1", write) == ["db1"]
        cloud.bob("metal", "rm", "db1", "--yes", code=1)
        cloud.bob("metal", "release", "db1", *ERASE, seconds=2 * BOOTS)
        assert listed(cloud)["db1"]["state"] == "available"
        assert all(map(machine.is_blank, DISKS))
        cloud.bob("metal", "rm", "db1", "--yes")


def test_a_node_of_the_cluster_is_refused_also_behind_bobs_back(cloud, ironic):
    own = ClusterRecords(consul(cloud.lab)).cluster().nodes[2].bmc
    code, errors = add(cloud, "mine", f"redfish://admin@{own.address}", "--mac", "02" * 6)
    assert (code, "the node n3" in errors) == (6, True)

    info = {"ipmi_address": str(own.address), "ipmi_port": own.port}
    node = ironic.create_node(name="mine", driver="ipmi", driver_info=info)
    await_true(lambda: ironic.get_node(node.id).is_maintenance, what="maintenance", deadline=LONG)
    await_true(lambda: "machine mine" in run(cloud, "doctor").stdout, what="doctor", deadline=LONG)
    assert "n3" in run(cloud, "metal", "release", "mine", *ERASE).stderr
    cloud.bob("metal", "rm", "mine", "--yes")
    assert "mine" not in listed(cloud)
