"""`bob verify` on a healthy cloud, and with planted faults."""

import json
from contextlib import ExitStack

import pytest
import yaml

from bob.machine.programs import run
from tests import receivers
from tests.lab.clouds import BUILD_SECONDS
from tests.lab.day_two import backup_target

pytestmark = [pytest.mark.full, pytest.mark.alone, pytest.mark.timeout(2 * BUILD_SECONDS)]


@pytest.fixture(scope="module", autouse=True)
def bmcs(cloud):
    """Add the sandbox's BMCs if the inventory lacks them, as that of the demo does."""
    used, full = (yaml.safe_load(f.read_text()) for f in (cloud.inventory, cloud.lab.inventory))
    if "bmc" not in used["nodes"][0]:
        for node, known in zip(used["nodes"], full["nodes"], strict=True):
            node["bmc"] = known["bmc"]
        cloud.inventory.write_text(yaml.safe_dump(used, sort_keys=False))
        cloud.lab.patiently("apply", "-f", str(cloud.inventory), "--yes")
        cloud.lab.sound()


@pytest.fixture
def hook(cloud):
    with receivers.webhook(cloud.lab.sandbox.layout.machine_address) as made:
        cloud.bob("alert", "add-target", made.url, "--name", "chat")
        yield made
        cloud.bob("alert", "remove-target", "chat")


def verified(cloud, *words, code=0):
    return json.loads(cloud.bob("verify", *words, "-o", "json", code=code))["results"]


def test_a_healthy_cloud_passes_and_keeps_nothing_of_it(cloud, hook, tmp_path):
    api = cloud.openstack()

    def owned():
        listed = (
            api.compute.servers(all_projects=True),
            api.identity.projects(),
            api.network.ports(),
        )
        return [{each.id for each in one} for one in listed]

    before = owned()
    with backup_target(cloud, tmp_path):
        results = verified(cloud)
        assert "verify" not in cloud.bob("backups", "ls")
    print(*results, sep="\n")
    assert [each["check"] for each in results if each["status"] != "pass"] == ["kvm"]
    assert [each["check"] for each in results].count("migration") == 3
    assert {"vm", "restore", "alert", "bmc", "watchdog"} < {each["check"] for each in results}
    assert owned() == before


def test_it_names_a_missing_vlan_a_dead_bmc_and_a_refusing_alert_target(cloud, hook):
    sandbox = cloud.lab.sandbox
    switch, port = ("tc", "-n", sandbox.layout.netns), sandbox.node("n3").port("mgmt")
    fault = ("sandbox", "fault", "bmc", "n2", "dead", "--name", sandbox.name)
    with ExitStack() as undo:
        office = ("--vlan", "20", "--subnet", "10.20.0.0/24", "--range", "10.20.0.50-10.20.0.59")
        cloud.bob("network", "add", "office", *office)
        undo.callback(cloud.bob, "network", "rm", "office", "--yes")
        run(*switch, "qdisc", "add", "dev", port, "clsact")
        undo.callback(run, *switch, "qdisc", "del", "dev", port, "clsact")
        drop = "ingress protocol 802.1q u32 match u32 0 0 action mirred egress redirect dev lo"
        run(*switch, "filter", "add", "dev", port, *drop.split())
        cloud.lab.bob(*fault)
        undo.callback(cloud.lab.bob, "sandbox", "fault", "clear", "--all", "--name", sandbox.name)
        hook.status = 500
        results = verified(cloud, "--only=network", "--only=bmc", "--only=alert", code=9)
    failed = {(e["check"], e["subject"]): e for e in results if e["status"] == "fail"}
    vlan = "network", "VMs on office (VLAN 20)"
    assert list(failed) == [vlan, ("bmc", "n2"), ("alert", "chat")]
    assert failed[vlan]["detail"].endswith("to or from n3")
    assert all(each["fix"] for each in failed.values())
