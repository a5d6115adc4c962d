"""A cluster and a cloud of the last release are upgraded, and keep what they have."""

from pathlib import Path

import pytest

from bob.sandbox.equipment import Equipment
from tests.lab import day_two, ssh_guest
from tests.lab.clouds import BUILD_SECONDS, Cloud, new_key, of_bare_hosts
from tests.lab.everyday import inside
from tests.lab.harness import LONG, Lab, await_true
from tests.lab.monitored import query
from tests.lab.release import LAST_COMMIT, Released, share_layers, unpacked
from tests.lab.sandboxes import sandboxes
from tests.receivers import webhook

pytestmark = [pytest.mark.upgrade, pytest.mark.usefixtures("without_orphans")]
CATALOGUE = Path(__file__).parents[1] / "data/release/catalogue"
BOOT_ID = "cat /proc/sys/kernel/random/boot_id"


@pytest.fixture
def old(tmp_path):
    with sandboxes() as bring_up:
        packages = unpacked(tmp_path, LAST_COMMIT)
        yield Released(bring_up("last", 3, Equipment(one_nic=True)), tmp_path / "state", packages)


def test_a_cluster_is_upgraded_while_its_service_runs(old):
    old.init()
    old.bob("deploy", "gate", "--catalogue", str(CATALOGUE), "--yes")
    new = Cloud(Lab(old.sandbox, old.state))
    running = new.allocations("gate").keys()

    new.lab.bob("upgrade", "-f", str(old.inventory), "--yes")

    new.lab.sound()
    assert running and new.allocations("gate").keys() == running
    done = {each["kind"] for each in new.asked("op", "ls")["operations"] if each["state"] == "done"}
    assert done >= {"init", "deploy", "upgrade"}
    assert Cloud(old).asked("op", "ls")["operations"]  # a colleague who has not upgraded yet


@pytest.mark.full
@pytest.mark.alone
@pytest.mark.timeout(5 * BUILD_SECONDS)
def test_a_cloud_keeps_its_vm_backups_metrics_usage_and_alert_targets(old, tmp_path):
    share_layers(old)
    cloud = of_bare_hosts(old, tmp_path)
    ssh_guest.add(cloud, tmp_path)
    (vm,) = cloud.asked("launch", "old", "--key", new_key(tmp_path), *ssh_guest.SIZE)["machines"]
    first_point = f"SELECT first(cpu_percent) FROM vm WHERE vm = '{vm['id']}'"

    def core_hours():
        return sum(
            each["core_hours"] for each in cloud.asked("usage")["vms"] if each["id"] == vm["id"]
        )

    with (
        day_two.outside(old, tmp_path) as target,
        webhook(old.sandbox.layout.machine_address) as hook,
    ):
        boot = inside(cloud, "old", f"echo saved >note; {BOOT_ID}")
        cloud.bob("backups", "target", "add", "nas", *target)
        cloud.bob("vm", "backup", "old")
        receiver = cloud.asked("alert", "add-target", hook.url)["name"]
        point = query(cloud, first_point)
        used = await_true(core_hours, what="a usage record", deadline=LONG, interval=5)

        cloud = Cloud(Lab(old.sandbox, old.state))
        cloud.lab.bob(
            "upgrade", "-f", str(tmp_path / "cluster.yaml"), "--yes", seconds=BUILD_SECONDS
        )
        cloud.bob("deploy", "cloud", "--no-test-vm", "--yes", seconds=2 * BUILD_SECONDS)

        assert inside(cloud, "old", f"echo changed >note; {BOOT_ID}") == boot
        assert (query(cloud, first_point), core_hours() > used) == (point, True)
        cloud.bob("alert", "test")
        assert any("Alerts reach this target" in call.body["message"] for call in hook.calls)
        cloud.bob("vm", "restore", "old", "--yes")
        assert inside(cloud, "old", "cat note") == ["saved"]
        cloud.bob("alert", "remove-target", receiver)
        cloud.bob("backups", "target", "rm", "nas", "--yes")
    cloud.lab.sound()
