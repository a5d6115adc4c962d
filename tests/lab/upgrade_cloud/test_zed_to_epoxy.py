"""A Zed cloud that a released Bob deployed is upgraded while in use: first Bob itself, then
OpenStack with a failure that rolls back, then OpenStack to the end."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass
from ipaddress import IPv4Address
from typing import Any

import pytest
import yaml

from bob.images import building
from bob.images.recipes import Recipes
from bob.keys import HA_PAUSE_KEY
from bob.sandbox.equipment import Equipment
from bob.services.release import release_of
from tests.lab import fake_hypervisors
from tests.lab.clouds import BUILD_SECONDS, Cloud, behind_router, new_key, said
from tests.lab.end_state import consul, nomad
from tests.lab.harness import LONG, Lab, await_true
from tests.lab.release import ZED_COMMIT, Released, share_layers, unpacked
from tests.lab.sandboxes import sandboxes
from tests.lab.upgrade_cloud.probes import WRITER, killing_leaders, longest_gap, watching

UPGRADE_SECONDS = 4 * BUILD_SECONDS
pytestmark = [
    pytest.mark.services,
    pytest.mark.alone,
    pytest.mark.full,
    pytest.mark.timeout(UPGRADE_SECONDS + 3 * BUILD_SECONDS),
]
IMAGES = (
    "barbican", "cinder", "compute", "glance", "horizon", "keystone", "mariadb", "memcached",
    "neutron", "nova", "placement", "rabbitmq",
)  # fmt: skip
# The upgrade stops all instances of an API at once, so a second one would only take time.
SINGLE = ("barbican", "cinder", "horizon", "neutron", "nova", "placement")
MIGRATIONS = ("migrate-2023-1", "migrate-2024-1")
BEFORE_COMMIT = frozenset(
    {"images", "check", "stop", "backup", "migrate-2023.1", "migrate-2024.1", "migrate-2025.1"}
)


@dataclass(frozen=True)
class Used:
    cloud: Cloud
    key: str
    vm: dict[str, Any]
    boot: str
    volume: str
    secret: str

    def run(self, command: str) -> str:
        return await_true(lambda: said(self.vm, self.key, command), what=command, deadline=LONG)

    def assert_intact(self) -> None:
        api = self.cloud.openstack()
        assert self.run("cat /proc/sys/kernel/random/boot_id") == self.boot
        assert self.run("systemctl is-active writer") == "active"
        assert api.compute.find_server("inside").status == "ACTIVE"
        assert api.block_storage.get_volume(self.volume).status == "in-use"
        assert api.key_manager.get_secret(self.secret).payload == "kept"
        assert consul(self.cloud.lab).kv.get(HA_PAUSE_KEY) is None
        jobs = [job.id for job in nomad(self.cloud.lab).state.jobs()]
        assert not [job for job in jobs if job.startswith(("upgrade-", "pull-", "database-"))]


@pytest.fixture(scope="module")
def old(without_orphans: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cloud]:
    home = tmp_path_factory.mktemp("zed")
    # First, so that the hosts start with their layers. A host would rebuild them in each run, and
    # the release races with its registry's sync.
    for release, names in (("zed", IMAGES + MIGRATIONS), ("epoxy", IMAGES)):
        building.build(Recipes(release=release), names, fresh=False, say=print)
    with sandboxes() as bring_up:
        hosts = bring_up("zed", 3, Equipment(one_nic=True))
        lab = Released(hosts, home / "state", unpacked(home, ZED_COMMIT))
        share_layers(lab)
        for file in (lab.packages / "jobs" / name / "service.yaml" for name in SINGLE):
            file.write_text(re.sub(r"(?m)^count: .*", "count: 1", file.read_text()))
        lab.bob("init", "-f", write_inventory(lab), "--yes")
        cloud = Cloud(lab, retries=6)  # the release takes a busy API out of its load balancer
        deploy_cloud(cloud)
        cloud.bob("deploy", "cinder", "barbican", "--yes", seconds=2 * BUILD_SECONDS)
        for name in SINGLE:
            cloud.bob("scale", name, "1", "--yes")
        yield cloud


def deploy_cloud(cloud: Cloud) -> None:
    """Deploy with the release, whose last step, a test VM, does not wait for the hosts."""
    try:
        cloud.bob("deploy", "cloud", "--yes", seconds=2 * BUILD_SECONDS)
    except AssertionError as error:
        if not re.search("has most with 0 cores|no host of the cloud runs", str(error)):
            raise


def write_inventory(lab: Lab, **more: str) -> str:
    """The sandbox's, without its registry: the release has images of its own."""
    layout = lab.sandbox.layout
    content = yaml.safe_load(layout.inventory.read_text())
    del content["registry"], content["size"]
    for node in content["nodes"]:
        del node["bmc"]
    first = IPv4Address(layout.shared_address)
    content |= {"free_addresses": f"{first}-{first + 49}", "compute_ha": {"isolation": "keep"}}
    file = layout.inventory.with_name("released.yaml")
    file.write_text(yaml.safe_dump(content | more))
    return str(file)


@pytest.fixture(scope="module")
def used(old: Cloud, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Used]:
    key, cloud = new_key(tmp_path_factory.mktemp("key")), Cloud(Lab(old.lab.sandbox, old.lab.state))
    with behind_router(old, key, cloud) as (vm, _):
        api = old.openstack()
        volume = api.create_volume(size=1, wait=True, timeout=LONG)
        api.attach_volume(api.compute.find_server("inside"), volume, wait=True, timeout=LONG)
        secret = api.key_manager.create_secret(payload="kept", payload_content_type="text/plain")
        await_true(lambda: said(vm, key, "ls /dev/vdb"), what="the volume", deadline=LONG)
        said(vm, key, WRITER)
        boot = said(vm, key, "cat /proc/sys/kernel/random/boot_id")
        yield Used(cloud, key, vm, boot, volume.id, secret.secret_id)


def test_upgrading_nodes_and_services_keeps_the_cloud_on_zed(used: Used) -> None:
    cloud = used.cloud
    with watching(cloud, used.vm["address"]) as seen:
        cloud.lab.bob("upgrade", "-f", write_inventory(cloud.lab, size="small"), "--yes")
        for services in (("ceph",), ("cloud", "--no-test-vm"), ("cinder", "barbican")):
            cloud.bob("deploy", *services, "--yes", seconds=2 * BUILD_SECONDS)
    print(f"procedure: {seen}")
    assert release_of(consul(cloud.lab)) == "zed"
    used.assert_intact()


def test_a_failed_migration_rolls_back_under_changing_leaders(used: Used) -> None:
    cloud = used.cloud
    wrong = cloud.asked("service", "show", "placement")["image"]  # it has no Neutron
    with watching(cloud, used.vm["address"]) as seen, killing_leaders(cloud) as killed:
        words = ("upgrade", "cloud", "--image", f"neutron={wrong}", "--yes")
        told = cloud.lab.bob(*words, code=1, seconds=UPGRADE_SECONDS).stderr
    print(f"rollback: {seen}; leader killed in {killed}")
    assert "rolled back after a failure at “Migrate the databases to 2025.1”" in " ".join(
        told.split()
    )
    assert {"migrate-2023.1", "migrate-2024.1", "rollback"} <= {*killed}
    assert release_of(consul(cloud.lab)) == "zed"
    used.assert_intact()
    assert cloud.openstack().compute.get_endpoint_data().max_microversion == (2, 93)


def test_the_upgrade_keeps_vms_running_and_old_resources_usable(used: Used) -> None:
    cloud = used.cloud
    with (
        watching(cloud, used.vm["address"]) as seen,
        killing_leaders(cloud, BEFORE_COMMIT) as killed,
    ):
        cloud.bob("upgrade", "cloud", "--yes", seconds=UPGRADE_SECONDS)
    writes = longest_gap([float(each) for each in used.run("cat /var/tmp/writes").split()])
    print(f"upgrade: {seen}; longest gap between writes {writes:.1f} s; leader killed in {killed}")
    assert {"rabbitmq", "start", "rest"} <= {*killed}
    assert release_of(consul(cloud.lab)) == "epoxy"
    used.assert_intact()
    for node in cloud.lab.sandbox.nodes:
        assert cloud.lab.on(node.name, "cat /var/lib/bob/mariadb/mariadb_upgrade_info")[:3] == "11."

    api = cloud.openstack()
    assert api.compute.get_endpoint_data().max_microversion == (2, 100)
    server = api.compute.find_server("inside")
    api.detach_volume(server, api.get_volume(used.volume), wait=True, timeout=LONG)
    api.delete_volume(used.volume, wait=True, timeout=LONG)
    api.compute.live_migrate_server(server, block_migration="auto")
    await_true(
        lambda: api.compute.get_server(server.id).compute_host != server.compute_host,
        what="the VM has migrated", deadline=2 * LONG, interval=3.0,
    )  # fmt: skip
    assert used.run("cat /proc/sys/kernel/random/boot_id") == used.boot
    api.delete_volume(api.create_volume(size=1, wait=True, timeout=LONG).id)
    new = cloud.launch(used.key)
    cloud.bob("vm", "rm", new["name"], "--yes")
    # They refuse to start while a conductor believes that a host runs Zed.
    with fake_hypervisors.running(cloud) as joined:
        assert {*joined} <= {each.host for each in api.compute.services()}
