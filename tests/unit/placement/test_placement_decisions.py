"""Host groups and affinity in capacity, balancing, what-if and evacuation; autoscaling."""

from dataclasses import replace

import pytest

from bob.cloud import audit, failover, host_groups
from bob.cloud.failover import Demand, Load
from bob.cloud.host_groups import HostGroup
from bob.placement.autoscaling import Decision, Facts, Sample, decide
from bob.services.nova import Server
from bob.updates import by_load, placement
from bob.updates.by_load import Usage
from bob.updates.placement import Layout, Vm
from bob.whatif.predict import predict
from computeha.evacuation import facts as ha
from computeha.evacuation import plan
from computeha.evacuation.vm_evacuation import Others, evacuations
from tests.fakes.fleet import Fleet

GROUPS = HostGroup("db-1", ("a", "b"), ("shop",)), HostGroup("gpu", ("b", "c"))
HOSTS = dict.fromkeys("abc", Load(16, 64))


@pytest.mark.parametrize(
    ("project", "group", "hosts"),
    [
        ("", "", None),
        ("shop", "", {*"ab"}),
        ("", "db-1", {*"ab"}),
        ("shop", "gpu", {"b"}),
        ("", "gone", set()),
    ],
)
def test_allowed_hosts(project, group, hosts):
    named = host_groups.named_in(host_groups.specs(group))
    assert host_groups.allowed(GROUPS, project, named) == hosts


def test_an_unbound_vm_may_take_the_room_of_a_bound_one():
    free, bound = {"a": Load(0, 9), "b": Load(5, 9), "c": Load(4, 9)}, Demand(4, 1, frozenset("ab"))
    assert failover.stranded(free, {"a": [bound]}) == []
    assert failover.stranded(free, {"a": [bound, Load(2, 1)]}) == ["a"]


def test_the_audit_names_misplaced_vms():
    pair = (Server(h, f"app-{h}", h, state="active", together="p/app") for h in "ab")
    capacities = {host: {"MEMORY_MB": 9, "VCPU": 9} for host in HOSTS}
    facts = audit.Facts([Server("1", "far", "c", project="shop"), *pair], capacities, groups=GROUPS)
    found = [each["what"].rpartition(": ")[2] for each in audit.judge(facts)["findings"]]
    assert found == ["far", "app-a, app-b"]


def test_balancing_restores_groups_and_then_keeps_them():
    vms = [Vm(f"t{n}", "", host, Load(2, 1), together="app") for n, host in enumerate("aab")]
    vms.append(Vm("far", "", "c", Load(2, 1), allowed=frozenset("a")))
    moves = placement.balance(Layout(HOSTS, vms))
    assert [(each.id, each.destination) for each in moves] == [("t2", "a"), ("far", "a")]
    home = Layout(HOSTS, [replace(each, host="a") for each in vms])
    assert (placement.balance(home), len(placement.stuck(home, "a"))) == ([], 1)


@pytest.mark.parametrize(
    ("source", "changes", "resting", "destinations"),
    [
        (0.9, {}, (), ["b"]),
        (0.3, {}, (), []),  # only a burst
        (0.9, {}, ("v",), []),
        (0.9, {}, ("b",), ["c"]),
        (0.9, {"allowed": frozenset("ac")}, (), ["c"]),
        (0.9, {"together": "app"}, (), []),
        (0.9, {"load": Load(1, 6)}, (), []),  # it would only move the problem
    ],
)
def test_balancing_by_load(source, changes, resting, destinations):
    layout = Layout(HOSTS, [replace(Vm("v", "", "a", Load(1, 2)), **changes)])
    hosts = {"a": Usage(source, 1, 8), "b": Usage(0, 0.1, 8), "c": Usage(0, 0.2, 8)}
    moves = by_load.balance(layout, hosts, {"v": Usage(1, 1)}, resting)
    assert [each.destination for each in moves] == destinations


def test_what_if_keeps_a_group_together_and_a_project_on_its_hosts():
    fleet = Fleet(4, 8)
    pair = [each["id"] for each in fleet.openstack.servers[::4]]
    assert len({each.to for each in predict(fleet.facts(), "n1").vms}) == 2
    facts = fleet.facts([{"name": "app", "policy": "soft-affinity", "members": pair}])
    assert len({each.to for each in predict(facts, "n1").vms}) == 1
    for hosts, expected in ((("n1", "n4"), "n4"), (("n1",), "")):
        bound = replace(facts.hosts, host_groups=[HostGroup("g", hosts, ("a" * 32,))])
        assert {each.to for each in predict(replace(facts, hosts=bound), "n1").vms} == {expected}


@pytest.mark.parametrize(("waited", "sent"), [(None, "acd"), (1, "cd"), (61, "bcd")])
def test_a_group_is_evacuated_in_turn_but_a_stuck_member_holds_nobody(waited, sent):
    vms = tuple(ha.Vm(n, n, ha.VmState.ACTIVE, together="app" * (n in "ab")) for n in "abcd")
    service = ha.Service("s", "n1", False, "", True, False)
    progress = ha.Progress("n1", tries={"a": ha.Try(1, 0)} if waited else {})
    leaving = evacuations(
        progress, ha.HostFacts(service, vms), {"a": waited or 0}, Others(frozenset(), {})
    )
    assert (
        "".join(each.subject for each in plan.evacuate(progress, service, leaving, "").calls)
        == sent
    )


def samples(queued, sessions, count=60):
    return [Sample(30 * n, queued, sessions) for n in range(count)]


@pytest.mark.parametrize(
    ("changes", "decision"),
    [
        ({}, Decision(3)),
        ({"samples": samples(5, 20, 2)}, Decision(2)),
        ({"unchanged": 45}, Decision(2)),
        ({"hosts": "a"}, Decision(2)),
        ({"cpu": {"a": 99, "b": 9, "c": 90, "d": None, "e": 9}}, Decision(3, ("c", "d"))),
        ({"cpu": {"a": 9, "b": 9, "c": 90}}, Decision(2, (), "no other host has CPU to spare")),
        ({"bounds": (1, 2)}, Decision(2, (), "it has its maximum of instances")),
        ({"samples": samples(0, 1)}, Decision(1)),
        ({"samples": samples(0, 1), "unchanged": 900}, Decision(2)),
        ({"samples": samples(0, 1), "bounds": (2, 3)}, Decision(2)),
        ({"samples": samples(0, 7)}, Decision(2)),
        ({"samples": []}, Decision(2)),
        ({"cpu": {"a": 9}, "hosts": "a"}, Decision(1)),
    ],
)
def test_autoscaling(changes, decision):
    facts = Facts(2, (1, 3), 3600, samples(5, 20), 8, "ab", dict.fromkeys("abc", 10))
    assert decide(replace(facts, **changes)) == decision
