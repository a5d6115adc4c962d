"""The rows of docs/failures.md that a prediction can be asked about."""

from collections import Counter
from dataclasses import replace

import pytest

from bob.alerts.model import Incident, Vm
from bob.clients.nomad.state import Reservations
from bob.errors import UsageError
from bob.incidents.record import Failure
from bob.whatif.outlook import outlook
from bob.whatif.predict import predict
from bob.whatif.scenario import after, parse
from tests.fakes.fleet import Fleet

NO_CEPH = {"ceph_vms": ()}


def healing(facts, **changes):
    return replace(facts, healing=replace(facts.healing, **changes))


@pytest.mark.parametrize(
    ("target", "settings", "outcome", "count", "words"),
    [
        ("n2", {}, "restarts", 2, "Ceph blocklists"),
        ("n2", {"lease": NO_CEPH}, "restarts", 2, "watchdog"),
        ("n2", {"lease": NO_CEPH | {"armed": False}}, "down", 2, "no proof"),
        ("n2", {"memory": 8192}, "no-room", 2, "no host has room"),
        ("n2", {"mode": "observe"}, "down", 2, "only observes"),
        ("n2/storage", {}, "restarts", 2, "confirmed that it killed"),
        ("n2/tenant", {}, "migrates", 2, "live-migrates"),
        ("n2/mgmt", {}, "restarts", 2, "fences n2"),
        ("n2/mgmt", {"lease": {"uplink": ""}}, "", 0, "no running VM"),
        ("storage", {}, "impaired", 8, "disks hang"),
        ("network:tenant", {}, "impaired", 8, "without project networks"),
        ("mgmt", {}, "impaired", 8, "lose its quorum"),
    ],
)
def test_what_becomes_of_vms(target, settings, outcome, count, words):
    found = predict(Fleet(**settings).facts(), target)
    assert [each.outcome for each in found.vms] == [outcome] * count
    assert words in str(found)
    assert found.survives == (outcome in ("restarts", "migrates", ""))


@pytest.mark.parametrize(("most", "outcome"), [(1, "down"), (2, "restarts")])
def test_a_zone_is_a_storm_unless_the_inventory_allows_it(most, outcome):
    fleet = Fleet(6, 6, max_hosts=most)
    assert "ceph would stop" in predict(fleet.facts(), "z1").summary
    for disk in fleet.seen.storage["report"]["disks"]:
        disk["zone"] = fleet.seen.specs[disk["node"]].zone
    found = predict(fleet.facts(), "zone:z1")
    assert [(each.host, each.outcome) for each in found.vms] == [("n1", outcome), ("n4", outcome)]


def test_services_move_or_wait_for_their_host_and_the_robot_replaces_the_server():
    found = predict(healing(Fleet().facts(), bmcs=frozenset({"n2"})), "n2")
    assert {each.name: each.outcome for each in found.services} == {
        "nova": "moves", "haproxy": "moves", "mariadb": "degraded", "compute": "degraded",
        "ceph": "degraded",
    }  # fmt: skip
    assert "BMC reports power off" in found.steps[0]
    assert "replace-server n2 by n4" in found.steps[1]


def test_a_second_server_takes_the_quorum_and_every_vm():
    fleet = Fleet()
    fleet.seen = after(fleet.seen, parse("n3", fleet.seen))
    found = predict(fleet.facts(), "n2")
    assert [each.outcome for each in found.vms] == ["down"] * 8
    assert "mariadb" in found.summary


def test_the_last_room_goes_to_the_highest_priority():
    fleet = Fleet(3, 5, memory=8192)
    fleet.openstack.servers[3]["metadata"]["ha_priority"] = "9"
    found = predict(fleet.facts(), "n1").vms
    assert [(each.name, each.to) for each in found] == [("vm0", ""), ("vm3", "n3")]


def test_a_group_on_every_host_has_nowhere_to_go():
    fleet = Fleet(3, 3)
    members = [each["id"] for each in fleet.openstack.servers]
    facts = fleet.facts([{"name": "db", "policy": "anti-affinity", "members": members}])
    assert predict(facts, "n1").vms[0].reason == "its group db allows no host"


@pytest.mark.parametrize("hosts", [4, 20])
def test_the_overview_promises_only_what_holds_for_every_host(hosts):
    fleet = Fleet(hosts, 2 * hosts)
    spare, failure = (
        fleet.health().status.spare,
        Failure("n1", "", Incident(0, vms={"a": Vm("", "n2", 15)})),
    )
    facts = healing(fleet.facts(), failures=[failure])
    assert outlook(spare, facts).endswith("2 VMs would be back in about 15 s.")
    assert "unknown" in outlook(spare, replace(facts, unknown="Nova is down"))
    local = healing(facts, on_ceph=facts.healing.on_ceph - {"n4"})
    assert outlook(spare, local).startswith("If n4 loses power: 2 VMs would stay down")


@pytest.mark.parametrize("target", ["", "n9", "n1/", "n1/wifi", "zone:n1", "network:z1"])
def test_an_unknown_target_is_refused(target):
    with pytest.raises(UsageError, match="not a host, zone or network"):
        predict(Fleet().facts(), target)


def test_a_single_instance_is_interrupted_or_finds_no_room():
    fleet = Fleet()
    job = fleet.seen.jobs["nova"]
    fleet.seen.jobs["nova"] = replace(job, desired=1, allocations=job.allocations[:1])
    assert predict(fleet.facts(), "n1").summary.endswith("nova would be interrupted.")
    full = Reservations(
        {node: Counter(cpu=186) for node in fleet.seen.nodes}, {"nova": Counter(cpu=400)}
    )
    found = predict(replace(fleet.facts(), reserved=full), "n1")
    assert found.summary.endswith("2 VMs would stay down; nova would stop.")
