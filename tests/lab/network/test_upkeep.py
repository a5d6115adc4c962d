"""The network services under outages, restores and upgrades; and who may use them."""

import re

import pytest

from tests.lab import tiny_guest
from tests.lab.company import eventually
from tests.lab.everyday import TINY, removing_new_vms, run, tiny
from tests.lab.network import project
from tests.lab.network.project import MARKS, pair

pytestmark = MARKS


def test_a_vm_operator_changes_nothing_and_sees_no_key(cloud, depot, office):
    depot.lb("add", "web", "--port=80", "--to", *office.serve(8001))
    depot.bob("firewall", "add", "reject", "25")
    depot.connect(office)
    reader = depot.add_user("depot-operator", "--role=vm-operator")
    for command, shown in (("lb", "web"), ("firewall", "reject"), ("vpn", "office")):
        assert shown in depot.bob(command, "ls", login=reader)
    for words in (
        "lb rm web --yes",
        "lb set web --algorithm=source",
        "firewall add allow 25",
        "firewall clear --yes",
        "vpn disconnect office --yes",
    ):
        assert re.search("(?i)policy|role", depot.bob(*words.split(), login=reader, code=2))
    for login, key in ((depot.login, project.SECRET), (reader, None)):
        (tunnel,) = depot.openstack(login).network.vpn_ipsec_site_connections()
        assert tunnel.psk == key


def test_a_trace_tests_the_switch_between_two_hosts(cloud, key):
    with removing_new_vms(cloud):
        first, second = tiny(cloud, key, "probe", "--count=2", "--apart=probes")
        assert "frames pass" in cloud.bob("network", "trace", first["name"], second["name"])


def test_a_database_restore_brings_back_what_was_removed(cloud, depot, office):
    (member,) = office.serve(8001)
    kept, removed = (depot.lb("add", e, "--port=80", "--to", member) for e in ("kept", "removed"))
    cloud.bob("db", "backup", "--yes")
    depot.bob("lb", "rm", "removed", "--yes")
    later = depot.lb("add", "later", "--port=80", "--to", member)
    (host, namespace), _ = pair(cloud, f"lb-{later['id']}")
    with office.loading(kept["address"]) as load:
        cloud.bob("db", "restore", "--accept", "data-loss", "--yes")
        pair(cloud, f"lb-{removed['id']}")
    print("restore:", load)
    eventually(lambda: namespace not in cloud.lab.on(host, "ip netns"), "the end of a later one")
    for each in (kept, removed):
        office.await_page(f"http://{each['address']}/")
    cloud.lab.sound()


def test_it_serves_through_an_update_of_its_services(cloud, depot, office):
    made = depot.lb("add", "web", "--port=80", "--to", *office.serve(8001))
    office.await_page(f"http://{made['address']}/")
    with office.loading(made["address"]) as load:
        cloud.bob("upgrade", "cloud", "--no-build", "--yes")
        for each in ("netns", "octavia"):
            cloud.bob("service", "restart", each, "--yes")
    assert (load.errors, load.requests > 0) == (0, True)


def test_projects_without_a_balancer_do_not_need_octavia(cloud, key):
    tiny_guest.image(cloud.openstack())
    with project.apis_down(cloud, [each.name for each in cloud.lab.sandbox.nodes], "octavia"):
        cloud.bob("env", "add", "plain", "--count=1", "--key", key, *TINY)
        cloud.bob("env", "rm", "plain", "--yes")
    assert "plain" not in cloud.bob("env", "ls")
    cloud.lab.sound()


@pytest.mark.parametrize("feature", ["lb", "firewall"])
def test_undeploy_and_deploy_again(cloud, feature):
    cloud.bob("undeploy", feature, "--yes")
    try:
        eventually(lambda: f"bob deploy {feature}" in run(cloud, feature, "ls").stderr, "a hint")
        cloud.lab.sound()
    finally:
        cloud.bob("deploy", feature, "--yes")
    assert "bob deploy" not in run(cloud, feature, "ls").stderr
