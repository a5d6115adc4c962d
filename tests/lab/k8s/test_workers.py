"""A worker through its host's maintenance, and through a hang.

K8S_VERSION and K8S_MIRROR choose another release than the sandbox's.
"""

import os

import pytest

from bob.toolchain.kubernetes import SANDBOX
from tests.lab import day_two
from tests.lab.batching import batched
from tests.lab.clouds import given_or_reduced
from tests.lab.company import eventually
from tests.lab.everyday import MARKS, run
from tests.lab.harness import LONG
from tests.lab.k8s.shop import READ, WRITE, Shop
from tests.lab.network.project import spare_host
from tests.lab.storage.site import founded

pytestmark = MARKS[1:]
VERSION, MIRROR = os.environ.get("K8S_VERSION", SANDBOX), os.environ.get("K8S_MIRROR", "")
BOOT = "cat /proc/sys/kernel/random/boot_id"


@pytest.fixture(scope="module")
def shop(without_orphans, tmp_path_factory):
    with (
        given_or_reduced("k8s", "--k8s", "--debian=trixie") as cloud,
        batched(cloud.lab.sandbox),
        founded(cloud, "retail", tmp_path_factory.mktemp("k8s")) as project,
    ):
        cloud.bob("k8s", "offer", VERSION, f"--mirror={MIRROR}")
        (made := Shop(project)).add(f"--version={VERSION}", "--workers=1", "--single-replica")
        made.settle()
        made.install()
        made.await_pods()
        yield made


def test_maintenance_live_migrates_a_worker(shop):
    cloud, (worker,), boot = shop.cloud, shop.record.state.workers, shop.inside("db-0", BOOT)
    if (host := worker.host) in shop.record.state.hosts:
        host = spare_host(cloud, {*day_two.hosts(cloud.lab)} - {host})
        cloud.bob("vm", "move", worker.name, host)
    try:
        cloud.bob("maintain", host, "--yes", "--accept=last-instance")
        assert shop.inside("db-0", BOOT) == boot
        assert eventually(shop.page, "the page").startswith("web-")
    finally:
        cloud.bob("maintain", host, "--off", "--yes")
    cloud.lab.sound(deadline=3 * LONG)
    assert cloud.openstack().compute.get_server(worker.server).compute_host != host


def test_a_hung_worker_is_reported_and_replaced(shop):
    cloud, written, (old,) = shop.cloud, shop.inside("db-0", WRITE), shop.record.state.workers
    cloud.openstack().compute.pause_server(old.server)
    shop.until(lambda found: not found.node(old).get("ready"), "NotReady")
    eventually(
        lambda: f"not ready: {old.name}" in run(cloud, "doctor", "-o", "json").stdout, "the finding"
    )
    shop.until(lambda found: all(e.name != old.name for e in found.state.workers), "its deletion")
    shop.await_pods()
    assert shop.inside("db-0", READ) == written
    (node,) = shop.get("nodes")["items"]
    assert node["status"]["nodeInfo"]["kubeletVersion"] == f"v{VERSION}"
