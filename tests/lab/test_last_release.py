"""A cluster and a cloud of the last release are upgraded, and keep what they have."""

import subprocess
import time
from pathlib import Path

import pytest

from bob.operations.record import ConsulStore
from bob.sandbox.equipment import Equipment
from tests.lab import day_two, ssh_guest
from tests.lab.clouds import BUILD_SECONDS, Cloud, new_key, of_bare_hosts
from tests.lab.end_state import consul
from tests.lab.everyday import inside
from tests.lab.harness import LONG, Lab, await_true
from tests.lab.monitored import query
from tests.lab.release import LAST_COMMIT, Released, share_layers, unpacked
from tests.lab.sandboxes import sandboxes
from tests.lab.upgrade_cloud.probes import watching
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

    report = new.asked("upgrade", "--all", "-f", str(old.inventory), "--yes")
    refused = old.bob("upgrade", "-f", str(old.inventory), "--yes", code=1)

    assert "cannot be downgraded" in " ".join(refused.stderr.split())
    assert (report["services"], report["skipped_hosts"]) == (["gate"], [])
    assert Path(report["backup"]).stat().st_size
    new.lab.sound()
    assert {node["version"] for node in new.asked("status")["nodes"]} == {report["version"]}
    assert running and new.allocations("gate").keys() == running
    done = {each["kind"] for each in new.asked("op", "ls")["operations"] if each["state"] == "done"}
    assert done >= {"init", "deploy", "upgrade"}
    assert Cloud(old).asked("op", "ls")["operations"]  # a colleague who has not upgraded yet


def kill_during_the_rollout(cloud, words):
    def rolls_out():
        assert command.poll() is None
        return any(each.kind == "deploy" for each in ConsulStore(consul(cloud.lab)).unfinished())

    with subprocess.Popen(cloud.lab.command(*words), env=cloud.lab.environment) as command:
        try:
            await_true(rolls_out, what="the rollout", deadline=BUILD_SECONDS, interval=5)
        finally:
            command.kill()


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
        words, began = (
            ("upgrade", "--all", "-f", str(tmp_path / "cluster.yaml"), "--yes"),
            time.monotonic(),
        )
        with watching(cloud, vm["address"]) as seen:
            kill_during_the_rollout(cloud, words)
            assert cloud.lab.bob(*words, seconds=2 * BUILD_SECONDS).stderr.count("(done)") == 4
        print(f"upgrade: {time.monotonic() - began:.0f} s, {seen}")
        cloud.bob("service", "plan", "cloud", "cinder", "monitoring", "registry")  # no changes left

        assert inside(cloud, "old", f"echo changed >note; {BOOT_ID}") == boot
        assert (query(cloud, first_point), core_hours() > used) == (point, True)
        cloud.bob("alert", "test")
        assert any("Alerts reach this target" in call.body["message"] for call in hook.calls)
        cloud.bob("vm", "restore", "old", "--yes")
        assert inside(cloud, "old", "cat note") == ["saved"]
        cloud.bob("alert", "remove-target", receiver)
        cloud.bob("backups", "target", "rm", "nas", "--yes")
    cloud.lab.sound()
