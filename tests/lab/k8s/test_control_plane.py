"""A Kubernetes cluster without workers, which take most of the time where they are emulated."""

import json
import socket
import ssl
import time
from dataclasses import replace

import pytest

from bob.keys import K8S_STATES
from bob.project_services.k8s import listing
from sidecars.k8s.records import API_PORT, job_of
from sidecars.netns.records import DATA
from tests.lab import day_two
from tests.lab.company import eventually
from tests.lab.end_state import consul
from tests.lab.everyday import MARKS, run
from tests.lab.harness import LONG, power
from tests.lab.k8s.restoring import delete_and_restore
from tests.lab.k8s.shop import SIZE, opened
from tests.lab.network.project import spare_host

pytestmark = MARKS[1:]


@pytest.fixture(scope="module")
def shop(without_orphans, tmp_path_factory):
    with opened(tmp_path_factory.mktemp("k8s"), "--workers=0") as made:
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
        ("shop", 0)
    ]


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
        ("get", "namespaces", f"--kubeconfig={tmp_path}/own"),
    )
    shop.bob("kubeconfig", f"--file={tmp_path}/own", login=login)
    assert "default" in shop.kubectl(*words)
    shop.cloud.bob("user", "disable", "k8s-leaver", "--yes")
    eventually(lambda: "Forbidden" in shop.run("kubectl", *words).stderr, "the revocation")


def test_a_member_that_has_lost_its_data_is_replaced(shop):
    shop.kubectl("create", "configmap", "kept")
    (lost,) = (e for e in shop.record.state.members if e.number == shop.record.leader.number)
    shop.cloud.lab.on(lost.host, f"rm -r {DATA / job_of(shop.record.spec.id, lost.number)}/etcd")
    shop.until(lambda found: lost not in found.state.members, "its removal")
    shop.settle()
    assert len(shop.record.leader.peers) == 3 and lost.peer_url not in shop.record.leader.peers
    assert shop.get("configmap", "kept")


def test_certificates_are_renewed_one_replica_at_a_time(shop):
    def is_renewed(found):
        assert sum(map(found.is_ready, found.state.members)) >= 2
        return all(found.is_ready(e) and e.expires > soon for e in found.state.members)

    def served():
        return ssl.get_server_certificate((state.public, API_PORT), timeout=5)

    state, soon = shop.record.state, time.time() + 86400
    assert served() in (old := "".join(each.certificates["server"] for each in state.members))
    aged = replace(state, members=[replace(each, expires=soon) for each in state.members])
    consul(shop.cloud.lab).kv.put(K8S_STATES + shop.record.spec.id, aged.dump())
    shop.until(is_renewed, "the renewal", 2)
    assert served() not in old
    shop.settle()


def test_a_service_gains_and_loses_a_port(shop):
    def listening():
        found = octavia.listeners(project_id=shop.project.id)
        return {each.protocol_port for each in found if each.default_pool_id} - {API_PORT}

    octavia = shop.cloud.openstack().load_balancer
    shop.kubectl("create", "service", "loadbalancer", "door", "--tcp=80")
    eventually(lambda: listening() == {80}, "the first port")
    change = {"spec": {"ports": [{"port": 81}]}}
    shop.kubectl("patch", "service", "door", "--type=merge", "-p", json.dumps(change))
    eventually(lambda: listening() == {81}, "the second port")
    shop.kubectl("delete", "service", "door")
    eventually(lambda: not listening(), "the removal")


def test_the_doctor_names_a_router_that_is_down(shop):
    neutron = shop.cloud.openstack().network
    (router,) = neutron.routers(project_id=shop.project.id)
    neutron.update_router(router, is_admin_state_up=False)
    try:
        shop.until(lambda found: listing.summary(found).state == "degraded", "the robot's audit")
        eventually(
            lambda: "its floating IPs" in run(shop.cloud, "doctor", "-o", "json").stdout,
            "the finding",
        )
    finally:
        neutron.update_router(router, is_admin_state_up=True)
    shop.settle()
    shop.api_pause()


def test_a_replica_returns_from_maintenance_with_its_data(shop):
    before, host = shop.record.state.members, spare_host(shop.cloud, shop.record.state.hosts)
    try:
        shop.cloud.bob("maintain", host, "--yes", "--accept=last-instance")
        shop.api_pause()
    finally:
        shop.cloud.bob("maintain", host, "--off", "--yes")
    shop.cloud.lab.sound(deadline=3 * LONG)
    shop.settle()
    assert shop.record.state.members == before


def test_the_api_survives_a_power_loss(shop):
    victim = spare_host(shop.cloud, shop.record.state.hosts)
    assert "keeps its quorum" in run(shop.cloud, "what-if", victim, "-o", "json").stdout
    with shop.without(victim):
        print(f"the API takes writes after {shop.api_pause():.1f} s")
        shop.kubectl("create", "configmap", "meanwhile")
    shop.settle()
    assert shop.get("configmap", "meanwhile")


def test_the_replicas_return_after_a_shutdown(shop):
    lab, before = shop.cloud.lab, shop.record.state.members
    shop.kubectl("create", "configmap", "overnight")
    shop.cloud.bob("shutdown", "--yes")
    day_two.await_off(lab)
    power(lab.sandbox, day_two.hosts(lab), "on")
    lab.sound(deadline=3 * LONG)
    day_two.await_idle(lab)
    shop.settle()
    print(f"the router has the API's floating IP {shop.api_pause():.0f} s later")
    assert shop.record.state.members == before and shop.get("configmap", "overnight")


def test_a_restore_brings_back_secrets_and_volumes(shop, tmp_path):
    shop.install()
    eventually(lambda: "Bound" in shop.kubectl("get", "pvc"), "the volume")
    delete_and_restore(shop, tmp_path)
    assert "deployed" in shop.run("helm", "status", "shop").stdout  # from an encrypted Secret
    (volume,) = shop.project.openstack(shop.project.login).block_storage.volumes()
    assert shop.get("pvc", "data-db-0")["spec"]["volumeName"] in volume.metadata.values()
