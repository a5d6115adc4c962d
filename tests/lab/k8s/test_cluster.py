"""One Kubernetes cluster on VM workers, from its creation to its restore."""

import json
import socket
import time
from pathlib import Path

import pytest
import yaml

from bob.project_services.k8s import listing
from bob.toolchain.kubernetes import CONDA, SANDBOX
from sidecars.k8s.records import job_of
from sidecars.netns.records import DATA
from tests.lab import console, day_two
from tests.lab.clouds import given_or_reduced
from tests.lab.company import eventually
from tests.lab.end_state import consul
from tests.lab.everyday import MARKS, run, shown
from tests.lab.k8s.shop import SIZE, Shop
from tests.lab.network.project import spare_host
from tests.lab.storage.site import founded
from tests.web import browsing

pytestmark = MARKS[1:]
WRITE, READ = (
    "head -c 1000000 /dev/urandom >/data/file; sync; md5sum /data/file",
    "md5sum /data/file",
)


@pytest.fixture(scope="module")
def shop(without_orphans, tmp_path_factory):
    with (
        given_or_reduced("k8s", "--k8s") as cloud,
        founded(cloud, "with-k8s", tmp_path_factory.mktemp("k8s")) as project,
    ):
        cloud.bob("k8s", "offer", min(CONDA))
        (made := Shop(project)).add("--workers=2", f"--version={min(CONDA)}")
        made.settle()
        made.install()
        yield made


def test_bad_input_creates_nothing(shop):
    for option, said in {
        "--workers=9": "quota",
        f"--pods={shop.record.spec.pods}": "the pods of shop",
        f"--services={shop.record.spec.network.cidr}": "a subnet of the project",
        "--version=1.20": "not on offer",
    }.items():
        assert said in shop.project.bob(
            "k8s", "add", "more", *SIZE, option, f"--file={shop.file}", code=2
        )
    assert "quota" in shop.bob("scale", "9", code=2)
    assert [(e["name"], e["workers"]) for e in shop.project.asked("k8s", "ls")["k8s_clusters"]] == [
        ("shop", 2)
    ]


def test_a_deployment_serves_behind_a_load_balancer(shop):
    pods = {e["metadata"]["name"]: e["status"] for e in shop.get("pods", "-lapp=web")["items"]}
    assert len({each["hostIP"] for each in pods.values()}) == 2
    assert len({each.host for each in shop.record.state.workers}) == 2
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


def test_the_api_server_reaches_no_host(shop):
    def webhook(address):
        rule = {
            "apiGroups": [""],
            "apiVersions": ["v1"],
            "operations": ["CREATE"],
            "resources": ["podtemplates"],
        }
        hook = {
            "name": "probe.example.org",
            "clientConfig": {"url": f"https://{address}"},
            "rules": [rule],
        }
        return {
            "apiVersion": "admissionregistration.k8s.io/v1",
            "kind": "ValidatingWebhookConfiguration",
            "metadata": {"name": "probe"},
            "webhooks": [hook | {"sideEffects": "None", "admissionReviewVersions": ["v1"]}],
        }

    def refusal(address):
        item = {"apiVersion": "v1", "kind": "PodTemplate", "metadata": {"name": "probe"}}
        item["template"] = {"spec": {"containers": [{"name": "a", "image": "a"}]}}
        said = shop.run(
            "kubectl", "create", "--dry-run=server", "-f-", text=json.dumps(item)
        ).stderr
        return address in said and said

    host = str(shop.cloud.lab.sandbox.node("n1").addresses["mgmt"])
    socket.create_connection((host, 8006), 5).close()
    for address in (f"{host}:8006", "127.0.0.1:8500"):
        shop.kubectl("apply", "-f-", text=json.dumps(webhook(address)))
        assert "dial tcp" in eventually(lambda address=address: refusal(address), "the webhook")
    shop.kubectl("delete", "validatingwebhookconfiguration", "probe")


def test_a_kubeconfig_ends_with_its_user(shop, tmp_path):
    login, words = (
        shop.project.add_user("k8s-leaver"),
        ("get", "nodes", f"--kubeconfig={tmp_path}/own"),
    )
    shop.bob("kubeconfig", f"--file={tmp_path}/own", login=login)
    assert "Ready" in shop.kubectl(*words)
    shop.cloud.bob("user", "disable", "k8s-leaver", "--yes")
    eventually(lambda: "Forbidden" in shop.run("kubectl", *words).stderr, "the revocation")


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
        browser.shows(name, "StatefulSet", "2 of 2")
        browser.inspect("kubernetes")
        browser.press("Scale")
        browser.submit("k8s scale shop 2")


def test_a_member_that_has_lost_its_data_is_replaced(shop):
    (lost,) = (e for e in shop.record.state.members if e.number == shop.record.leader.number)
    shop.cloud.lab.on(lost.host, f"rm -r {DATA / job_of(shop.record.spec.id, lost.number)}/etcd")
    shop.until(lambda found: lost not in found.state.members, "its removal")
    shop.settle()
    assert len(shop.record.leader.peers) == 3 and lost.peer_url not in shop.record.leader.peers
    assert shop.get("statefulset", "db")["status"]["readyReplicas"] == 1


def test_a_statefulset_survives_a_power_loss(shop):
    cloud, written, old = (
        shop.cloud,
        shop.inside("db-0", WRITE),
        shop.get("pod", "db-0")["spec"]["nodeName"],
    )
    victim = spare_host(cloud, day_two.hosts(cloud.lab))
    for name in (each.name for each in shop.record.state.workers):
        if (shown(cloud, name)["host"] == victim) != (name == old):
            cloud.bob("vm", "move", name, *[victim] * (name == old))
    assert "keeps its quorum" in json.dumps(
        json.loads(run(cloud, "what-if", victim, "-o", "json").stdout)
    )
    with shop.without(victim):
        began = time.monotonic()
        print(f"the API takes writes after {shop.api_pause():.1f} s")
        shop.until(
            lambda found: old not in [e.name for e in found.state.workers if not e.stage],
            "the fencing",
        )
        print(f"Kubernetes is told after {time.monotonic() - began:.0f} s")
        assert shop.inside("db-0", READ) == written
        print(f"the pod has its volume after {time.monotonic() - began:.0f} s")
        assert eventually(shop.page, "the page").startswith("web-")
    shop.settle()
    assert old not in shop.kubectl("get", "nodes")


def test_an_upgrade_respects_a_disruption_budget(shop):
    written = shop.inside("db-0", WRITE)
    shop.bob("scale", "1")
    assert shop.inside("db-0", READ) == written
    pod = shop.get("pod", "db-0")["metadata"]["uid"]
    shop.kubectl("create", "pdb", "db", "--selector=app=db", "--min-available=1")
    shop.bob("upgrade", "--yes", "--no-wait")
    shop.until(
        lambda found: "disruption budget" in str(listing.summary(found).problems), "the drain"
    )
    assert shop.get("pod", "db-0")["metadata"]["uid"] == pod
    shop.kubectl("delete", "pdb", "db")
    shop.settle()
    assert [each["version"] for each in shop.project.asked("k8s", "ls", "shop")["nodes"]] == [
        SANDBOX
    ]
    assert f"Server Version: v{SANDBOX}" in shop.kubectl("version")
    assert shop.inside("db-0", READ) == written


def leftovers(shop, ident):
    cloud, own = shop.cloud, {"project_id": shop.project.id}
    api, kv = cloud.openstack(), consul(cloud.lab).kv
    named = (
        *api.network.ports(),
        *api.network.security_groups(),
        *api.identity.users(),
        *api.compute.flavors(is_public=None),
        *api.compute.server_groups(all_projects=True),
    )
    return [
        *api.compute.servers(all_projects=True, **own),
        *api.block_storage.volumes(all_projects=True, **own),
        *api.network.ips(**own),
        *api.load_balancer.load_balancers(**own),
        *(each.name for each in named if ident in each.name),
        *(
            e
            for prefix in ("bob/k8s/", "bob/secret/", "netns/")
            for e in kv.keys(prefix)
            if ident in e
        ),
        *filter(
            None,
            (cloud.lab.on(e, f"ls {DATA}; pgrep -x etcd || :") for e in day_two.hosts(cloud.lab)),
        ),
    ]


def test_a_deleted_cluster_leaves_nothing_and_is_restored(shop, tmp_path):
    cloud, written, ident = shop.cloud, shop.inside("db-0", WRITE), shop.record.spec.id
    with day_two.backup_target(cloud, tmp_path):
        cloud.bob("backups", "run")
        assert "still running" in run(cloud, "k8s", "restore", "shop", "--yes").stderr
        assert "--yes" in shop.bob("rm", "--volumes=delete", code=2)
        shop.bob("rm", "--volumes=delete", "--yes")
        eventually(lambda: not leftovers(shop, ident), "the end of all its parts")
        cloud.bob("k8s", "restore", "shop", "--yes")
    shop.bob("kubeconfig", f"--file={shop.file}")
    shop.settle()
    assert shop.inside("db-0", READ) == written
    assert eventually(shop.page, "the page").startswith("web-")
    assert "deployed" in shop.run("helm", "status", "shop").stdout  # from an encrypted Secret
