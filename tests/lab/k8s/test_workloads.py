"""A Helm chart on VM workers, through a power loss and a restore.

One replica and one emulated worker are all that two cores can run beside the cloud.
"""

import json
import time
from pathlib import Path

import pytest
import yaml
from selenium.webdriver.common.by import By

from tests.lab import console, day_two
from tests.lab.company import eventually
from tests.lab.everyday import MARKS
from tests.lab.k8s.restoring import delete_and_restore
from tests.lab.k8s.shop import READ, WRITE, opened
from tests.lab.network.project import spare_host
from tests.web import browsing

pytestmark = MARKS[1:]


@pytest.fixture(scope="module")
def shop(without_orphans, tmp_path_factory):
    with opened(tmp_path_factory.mktemp("k8s"), "--workers=1", "--single-replica") as made:
        made.install()
        made.await_pods()
        yield made


def test_a_deployment_serves_behind_a_load_balancer(shop):
    pods = {e["metadata"]["name"]: e["status"] for e in shop.get("pods", "-lapp=web")["items"]}
    assert len(pods) == 2
    for name, status in pods.items():
        eventually(lambda name=name: shop.page() == name, f"the page of {name}")
        assert (
            shop.inside("db-0", f"wget -qO- {status['podIP']}")
            == shop.kubectl("logs", name)
            == name
        )
        assert (
            shop.kubectl("get", "--raw", f"/api/v1/namespaces/default/pods/{name}/proxy/") == name
        )
        assert shop.inside(name, "wget -qO- web.default.svc.cluster.local") in pods
    assert "HTTPS server" in shop.inside(
        "db-0", "(printf 'GET / HTTP/1.0\\n\\n'; sleep 2) | nc kubernetes 443"
    )
    ports = [{"name": f"p{each}", "port": each, "targetPort": 80} for each in (80, 81)]
    shop.kubectl("patch", "service", "web", "-p", json.dumps({"spec": {"ports": ports}}))
    assert eventually(lambda: shop.page(81), "the second port") in pods


def test_a_statefulset_survives_a_power_loss(shop):
    cloud, written, (old,) = shop.cloud, shop.inside("db-0", WRITE), shop.record.state.workers
    if (
        victim := spare_host(cloud, {*day_two.hosts(cloud.lab)} - {*shop.record.state.hosts})
    ) != old.host:
        cloud.bob("vm", "move", old.name, victim)
    with shop.without(victim):
        began = time.monotonic()
        eventually(lambda: shop.pods().get("db-0") == "Pending", "the pod's successor")
        print(f"Kubernetes has replaced the pod after {time.monotonic() - began:.0f} s")
        shop.await_pods()
        assert shop.inside("db-0", READ) == written
        print(f"it runs on a new worker after {time.monotonic() - began:.0f} s")
        assert eventually(shop.page, "the page").startswith("web-")
    shop.settle()
    assert old.name not in shop.kubectl("get", "nodes")


def test_a_deleted_cluster_leaves_nothing_and_is_restored(shop, tmp_path):
    written = shop.inside("db-0", WRITE)
    delete_and_restore(shop, tmp_path)
    shop.await_pods()
    assert shop.inside("db-0", READ) == written
    assert eventually(shop.page, "the page").startswith("web-")
    assert "deployed" in shop.run("helm", "status", "shop").stdout  # from an encrypted Secret


def test_a_volume_grows_and_goes_with_its_claim(shop):
    def volumes():
        return len([*shop.project.openstack(shop.project.login).block_storage.volumes()])

    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "2Gi"}}}
    shop.kubectl("patch", "pvc", "data-db-0", "-p", json.dumps({"spec": spec}))
    for name, own in {"small": {}, "huge": {"resources": {"requests": {"storage": "1Ti"}}}}.items():
        claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}}
        shop.kubectl("create", "-f-", text=json.dumps(claim | {"spec": spec | own}))
    eventually(lambda: volumes() == 2, "the second volume")
    eventually(lambda: "quota" in shop.kubectl("describe", "pvc", "huge"), "the refusal")
    shop.kubectl("delete", "pvc", "small", "huge")
    eventually(lambda: volumes() == 1, "the deletion")
    eventually(lambda: int(shop.inside("db-0", "df -m /data").split()[-5]) > 1800, "the growth")


def test_the_console_shows_nodes_and_workloads(shop, tmp_path):
    (login,) = yaml.safe_load(Path(shop.project.login).read_text())["clouds"].values()
    with browsing(tmp_path / "profile", console.find(shop.cloud.lab)["urls"]) as browser:
        browser.enter(
            console.operator(shop.cloud.lab).url,
            login["auth"]["username"],
            login["auth"]["password"],
        )
        browser.shows(name := shop.record.state.workers[0].name)
        browser.go(f"kubernetes/{shop.project.id}")
        browser.shows(name, "StatefulSet")
        browser.visible(By.XPATH, "//tr[td='web'][td='2 of 2']")
        browser.inspect("kubernetes")
        browser.press("Scale")
        browser.submit("k8s scale shop 1")
