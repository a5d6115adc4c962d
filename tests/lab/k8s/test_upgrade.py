"""An upgrade of Kubernetes by one minor version, on VM workers."""

import pytest

from bob.project_services.k8s import listing
from bob.toolchain.kubernetes import CONDA, SANDBOX
from tests.lab.everyday import MARKS
from tests.lab.k8s.shop import READ, WRITE, opened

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
