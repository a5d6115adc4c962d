"""What needs two VM workers: an upgrade by one minor version, and a volume's failover."""

import time

import pytest

from bob.project_services.k8s import listing
from bob.toolchain.kubernetes import CONDA, SANDBOX
from tests.lab import day_two
from tests.lab.company import eventually
from tests.lab.everyday import MARKS
from tests.lab.k8s.shop import READ, WRITE, opened
from tests.lab.network.project import spare_host

pytestmark = MARKS[1:]


@pytest.fixture(scope="module")
def shop(without_orphans, tmp_path_factory):
    with opened(
        tmp_path_factory.mktemp("k8s"), "--workers=1", "--single-replica", version=min(CONDA)
    ) as made:
        made.install()
        made.await_pods()
        yield made


def test_an_upgrade_respects_a_disruption_budget(shop):
    written = shop.inside("db-0", WRITE)
    pod = shop.get("pod", "db-0")["metadata"]["uid"]
    shop.kubectl("create", "pdb", "db", "--selector=app=db", "--min-available=1")
    shop.bob("upgrade", "--yes", "--no-wait")
    shop.until(
        lambda found: "disruption budget" in str(listing.summary(found).problems), "the drain"
    )
    assert shop.get("pod", "db-0")["metadata"]["uid"] == pod
    shop.await_pods()
    assert len({each.host for each in shop.record.state.workers}) == 2
    assert len({each["spec"]["nodeName"] for each in shop.get("pods")["items"]}) == 2
    assert shop.inside("db-0", "wget -qO- web").startswith("web-")
    shop.kubectl("delete", "pdb", "db")
    shop.settle()
    assert [each["version"] for each in shop.project.asked("k8s", "ls", "shop")["nodes"]] == [
        SANDBOX
    ]
    assert f"Server Version: v{SANDBOX}" in shop.kubectl("version")
    assert shop.inside("db-0", READ) == written


def test_a_volume_moves_to_the_surviving_worker(shop):
    cloud, written = shop.cloud, shop.inside("db-0", WRITE)
    shop.bob("scale", "2", "--no-wait")
    shop.settle()
    lost, survivor = shop.record.state.workers
    victim = spare_host(cloud, {*day_two.hosts(cloud.lab)} - {*shop.record.state.hosts})
    if survivor.host == victim:
        cloud.bob("vm", "move", survivor.name, *shop.record.state.hosts)
    if lost.host != victim:
        cloud.bob("vm", "move", lost.name, victim)
    with shop.without(victim):
        began, where = time.monotonic(), ("get", "pod", "db-0", "-ojsonpath={.spec.nodeName}")
        eventually(lambda: shop.run("kubectl", *where).stdout == survivor.name, "the pod's move")
        shop.await_pods()
        assert shop.inside("db-0", READ) == written
        print(f"the pod reads its data on the other worker after {time.monotonic() - began:.0f} s")
