"""Where replicas go, and what `bob doctor` says about them."""

import random
from dataclasses import replace

import pytest

from bob.project_services.netns import decide
from bob.project_services.netns.decide import Host, Plan
from sidecars.netns.namespace import ruleset
from sidecars.netns.records import Assignment, Group, Placement, Replica, State, Subnet

GROUP = Group("lb", "web", "p", "s", "10.0.0.9", "password", {})
SUBNET = Subnet("n", "10.0.0.0/24", 1450, True, {})
LOST, DRAINING = Host(reports=False, accepts=False, lost=True), Host(accepts=False, draining=True)
MASTER, BACKUP = State("master"), State("backup")


def placed(hosts):
    """A capital letter is a retired replica."""
    return Placement("web", SUBNET, tuple(Replica(e.lower(), e, e, e, e.isupper()) for e in hosts))


@pytest.mark.parametrize(
    ("replicas", "ready", "hosts", "expected"),
    [
        ("", "", {"c": Host("other")}, Plan(add=("a", "c"))),
        ("ab", "ab", {}, Plan()),
        ("ab", "b", {"a": Host(reports=False, accepts=False)}, Plan()),
        ("ab", "b", {"a": LOST}, Plan(add=("c",))),
        ("ab", "b", {"a": LOST, "c": LOST}, Plan()),
        ("abc", "b", {"a": LOST}, Plan(retire=("a",))),
        ("Abc", "bc", {"a": LOST}, Plan()),
        ("Abc", "abc", {}, Plan()),
        ("Abc", "bc", {}, Plan(release=("a",))),
        ("Xbc", "bc", {}, Plan(release=("x",))),
        ("ab", "ab", {"a": DRAINING}, Plan(("c",), ("a",))),
        ("ab", "a", {"a": DRAINING, "b": LOST}, Plan(add=("c",))),
    ],
)
def test_the_next_step(replicas, ready, hosts, expected):
    known = dict.fromkeys("abc", Host()) | hosts
    assert decide.plan(placed(replicas), dict.fromkeys(ready, BACKUP), known, {}) == expected


@pytest.mark.parametrize("seed", range(100))
def test_it_never_stops_the_last_working_replica_and_settles(seed):
    chance, hosts = random.Random(seed), dict.fromkeys("abcd", Host())
    replicas, states = "", {}
    for step in range(60):
        if is_calm := step >= 50:
            hosts = dict.fromkeys("abcd", Host())
        else:
            hosts[chance.choice("abcd")] = chance.choice([Host(), Host(), LOST, DRAINING])
        running = (e for e in replicas if e.islower() and not hosts[e].lost)
        states = {e: BACKUP for e in running if e in states or is_calm or chance.random() < 0.3}
        plan = decide.plan(placed(replicas), states, hosts, {})
        assert not states or states.keys() - {*plan.retire, *plan.release}
        kept = (e for e in replicas if e.lower() not in plan.release)
        replicas = "".join((*(e.upper() if e in plan.retire else e for e in kept), *plan.add))
    assert (len(replicas), len(states), plan) == (2, 2, Plan())


def test_a_replacement_outranks_a_master_that_is_cut_off():
    old, new = (decide.assignments(GROUP, placed(each), []) for each in ("ab", "Abc"))
    assert new["c"].priority > old["a"].priority
    assert (sorted(new), new["c"].peers) == (["b", "c"], ["A", "b"])
    assert Assignment.parse(new["c"].dump()) == new["c"]


@pytest.mark.parametrize("overlay", [True, False])
def test_only_an_overlay_may_reuse_a_hosts_address(overlay):
    placement = replace(placed("a"), subnet=replace(SUBNET, overlay=overlay))
    text = ruleset(decide.assignments(GROUP, placement, ["10.0.0.11", "10.9.0.11"])["a"], "")
    assert ("10.0.0.11" in text, "10.9.0.11" in text) == (not overlay, True)


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        (MASTER, BACKUP, ""),
        (BACKUP, State(), "critical no host serves it"),
        (MASTER, MASTER, "critical a and b both hold its VIP"),
        (MASTER, State(), "warning it has no standby"),
        (replace(MASTER, rejected=GROUP.version), BACKUP, "warning its last change was rejected"),
        (replace(MASTER, health={"m": False}), BACKUP, "note all its members fail their checks"),
    ],
)
def test_findings(first, second, expected):
    found = decide.findings(
        GROUP, placed("ab"), {"a": first, "b": second}, dict.fromkeys("ab", Host()), 0
    )
    assert "".join(f"{each.level.word} {each.what}" for each in found) == expected


def test_one_host_needs_no_standby_but_a_current_certificate():
    group = replace(GROUP, config={"expires": 86400})
    (found,) = decide.findings(group, placed("a"), {"a": MASTER}, {"a": Host()}, 0)
    assert found.code == "certificate"


def test_a_change_that_its_service_cannot_publish_is_reported():
    group = replace(GROUP, fault="Could not retrieve\ncertificate")
    (found,) = decide.findings(group, placed("a"), {"a": MASTER}, {"a": Host()}, 0)
    assert (found.bad, found.cure) == (True, "Could not retrieve certificate")
    assert group.version == GROUP.version
