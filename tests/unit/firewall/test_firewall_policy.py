"""Which ports the policy closes, and for whom."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from bob.firewall.decide import decide
from bob.firewall.duties.firewall import DUTY
from bob.firewall.policy import Policy
from bob.firewall.ruleset import Local, host_rules
from bob.services.catalogue import own_catalogue
from bob.services.jobs import definition
from bob.state.view import ClusterView
from inventory import Cluster

CATALOGUE = own_catalogue()
OLD = {"count": 3, "definition": "of another release"}


def current(name):
    return {"count": 3, "image": "a:1", "definition": definition(CATALOGUE, name, "a:1")}


def view(firewall=None, nodes=3, before=None, **services):
    cluster = Cluster.model_validate({
        "cluster": "c1",
        "networks": {"mgmt": {"cidr": "10.1.0.0/24"}},
        "nodes": [
            {"name": f"n{i}", "addresses": {"mgmt": f"10.1.0.{i}"}} for i in range(1, nodes + 1)
        ],
        "firewall": firewall,
    })  # fmt: skip
    published = before.dump() if before else ""
    return ClusterView(now=0.0, cluster=cluster, specs={}, services=services, firewall=published)


def closed(policy, port):
    def holds(ranges):
        return any(each.first <= port <= each.last and each.protocol == "tcp" for each in ranges)

    return holds(policy.closed) and not holds(policy.public)


def test_a_new_cluster_opens_only_its_public_ports():
    names = ("mariadb", "rabbitmq", "compute", "haproxy")
    policy = decide(view(**{name: current(name) for name in names}), CATALOGUE)
    internal = (3306, 4567, 4647, 5672, 5900, 8300, 8301, 16514, 25672)
    assert [port for port in internal if not closed(policy, port)] == []
    assert [port for port in (22, 443, 4646, 6080, 8080, 8501) if closed(policy, port)] == []


def test_the_port_of_a_service_that_is_not_deployed_belongs_to_the_site():
    assert not closed(decide(view(), CATALOGUE), 3306)


def test_influxdb_is_closed_on_a_server_without_a_relay():
    pinned = {name: current(name) | {"nodes": ["n1", "n2"]} for name in ("monitoring", "redis")}
    rules = host_rules(decide(view(**pinned), CATALOGUE), Local("n3"))
    assert ("8586" in rules, "6379" in rules) == (True, False)


def test_an_upgraded_cluster_keeps_its_clients_until_the_inventory_has_a_setting():
    upgraded = decide(view(mariadb=OLD), CATALOGUE)
    assert (closed(upgraded, 3306), closed(upgraded, 4567)) == (False, True)
    services = {"mariadb": current("mariadb"), "redis": current("redis")}
    later = decide(view(before=upgraded, **services), CATALOGUE)
    assert (closed(later, 3306), closed(later, 6379)) == (False, True)
    strict = decide(view({"clients": "trusted"}, before=later, **services), CATALOGUE)
    assert closed(strict, 3306)
    assert not strict.legacy


def test_a_later_upgrade_opens_nothing():
    first = decide(view(mariadb=current("mariadb")), CATALOGUE)
    assert closed(decide(view(before=first, mariadb=OLD), CATALOGUE), 3306)


def test_consoles_stay_closed_while_vms_outlive_their_service():
    first = decide(view(compute=current("compute")), CATALOGUE)
    assert closed(decide(view(before=first), CATALOGUE), 5900)


def test_it_follows_the_nodes_and_the_trusted_addresses():
    policy = decide(view({"trusted": ["10.9.0.0/24", "10.1.0.99"]}, nodes=4), CATALOGUE)
    assert all(map(policy.admits, ("10.1.0.4", "10.9.0.7", "10.1.0.99")))
    assert not policy.admits("10.1.0.5")
    assert Policy.parse(policy.dump()) == policy


def test_the_robot_publishes_only_a_change():
    policy = decide(view(), CATALOGUE)
    assert not DUTY.decide(view(before=policy), 0.0, {})
    assert DUTY.decide(view(before=policy, nodes=4), 0.0, {})
    assert DUTY.decide(replace(view(), firewall="{damaged"), 0.0, {})


@pytest.mark.parametrize("field", ["trusted", "networks"])
def test_no_text_of_a_policy_becomes_a_rule(field):
    content = json.loads(decide(view(), CATALOGUE).dump()) | {field: ["1.1.1.1 }; flush ruleset"]}
    with pytest.raises(ValueError, match="flush ruleset"):
        Policy.parse(json.dumps(content))


def test_each_of_bobs_services_says_who_reaches_its_ports():
    services = map(CATALOGUE.service, CATALOGUE.names())
    assert [each.name for each in services if each.ports and each.access is None] == []
