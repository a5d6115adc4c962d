"""Throwaway environments."""

import time

from bob.environments import record
from tests.lab.clouds import SMALL
from tests.lab.end_state import consul
from tests.lab.everyday import MARKS, TINY, rbd_images, run, tiny
from tests.lab.harness import LONG, await_true

pytestmark = MARKS


def everything(cloud):
    api = cloud.openstack()
    nova, cinder = api.compute, api.block_storage
    found = (
        *nova.servers(all_projects=True), *nova.keypairs(), *nova.flavors(is_public="None"),
        *cinder.volumes(all_projects=True), *cinder.snapshots(all_projects=True),
        *api.network.ports(), *api.network.security_groups(), *api.image.images(),
        *api.identity.projects(),
    )  # fmt: skip
    return {f"{type(each).__name__} {each.name} {each.id}" for each in found}


def counts(cloud):
    return [each.count for each in record.listed(consul(cloud.lab))]


def test_an_environment_expires_and_leaves_nothing_though_the_robot_is_killed(cloud, key):
    tiny(cloud, key, "test-9")  # not the environment's, despite its name
    before, disks = everything(cloud), rbd_images(cloud)
    cloud.bob("env", "add", "test", "--key", key, *TINY, "--count", "2", "--ttl", "3m")
    cloud.bob("vm", "disk", "add", "test-1", "1")
    cloud.bob("vm", "snapshot", "test-1")
    known = record.find(consul(cloud.lab), "test")
    assert len(rbd_images(cloud) - disks) == 6

    await_true(
        lambda: record.find(consul(cloud.lab), "test").removing,
        what="expiry",
        deadline=2 * LONG,
        interval=1,
    )
    assert time.time() >= known.expires
    nova = cloud.openstack().compute
    await_true(
        lambda: not any(nova.servers(all_projects=True, name="test-2")),
        what="the removal is under way", deadline=LONG, interval=0.5,
    )  # fmt: skip
    for node in cloud.lab.sandbox.nodes:
        cloud.lab.on(node.name, "systemctl kill -s KILL bob-agent")
    assert counts(cloud)

    await_true(lambda: not counts(cloud), what="the removal", deadline=LONG, interval=2)
    assert everything(cloud) == before
    assert rbd_images(cloud) <= disks
    cloud.bob("vm", "rm", "test-9", "--yes")


def test_a_command_runs_on_every_vm(cloud, key):
    made = cloud.asked("env", "add", "ci", "--key", key, "--image", "debian", "--count=2", *SMALL)

    done = run(cloud, "env", "run", "ci", "--", "hostname; [ $(hostname) = ci-1 ] || exit 7")

    assert (done.returncode, done.stdout) == (7, "ci-1: ci-1\nci-2: ci-2\n")
    assert done.stderr == "ci-2: exit status 7\n"
    assert run(cloud, "env", "run", "ci", "--deadline", "2s", "--", "sleep", "60").returncode == 124
    (later,) = cloud.asked("env", "extend", "ci", "1h")["environments"]
    assert later["expires"] == made["environments"][0]["expires"] + 3600
    cloud.bob("env", "rm", "ci", "--yes")
    assert counts(cloud) == []


def test_an_alert_rule_scales_within_its_bounds(cloud, key, tmp_path):
    cloud.bob("env", "add", "auto", "--key", key, *TINY)
    (rules := tmp_path / "rules.yaml").write_text(
        "rules: [{name: grow, metric: vm.cpu_percent, where: {project: env-auto}, above: -1, "
        "scale: {env: auto, by: 5, max: 3, cooldown: 10s}}]"
    )
    cloud.bob("alert", "rules", str(rules))

    await_true(lambda: counts(cloud) == [3], what="three VMs", deadline=2 * LONG, interval=3)

    rules.write_text("rules: []")
    cloud.bob("alert", "rules", str(rules))
    cloud.bob("env", "scale", "auto", "2", "--yes")
    assert [vm["name"] for vm in cloud.asked("env", "show", "auto")["machines"]] == [
        "auto-1",
        "auto-2",
    ]
    cloud.bob("env", "rm", "auto", "--yes")
