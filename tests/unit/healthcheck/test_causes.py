"""A cause is told once: what the rules say of one fault, gathered below it."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace

import pytest

from bob.clients.consul import MemberStatus
from bob.state.status.decide import decide as status
from bob.state.status.snapshot import ConsulView, OperationLine, Snapshot, Unknown
from healthcheck.cluster.decide import decide as judge_cluster
from healthcheck.cluster.facts import Answer
from healthcheck.doctor.causes import Line, causes
from healthcheck.doctor.decide import Diagnosis, decide
from healthcheck.doctor.facts import Observation, Told
from healthcheck.doctor.render import merged
from healthcheck.findings import Finding, Level
from healthcheck.node.decide import decide as judge_node
from healthcheck.node.facts import NodeFacts, Pool, Unit
from healthcheck.records import Record
from inventory import NetworkName
from tests.unit.healthcheck import health_facts as facts
from tests.unit.healthcheck.health_facts import CHECKS, NETWORKS, NODES, SERVERS, check
from tests.unit.state import status_builders as views

FAILED = MemberStatus.FAILED
MGMT, STORAGE = "mgmt", "storage"
NEEDS = {"keystone": {"mariadb"}, "glance": {"keystone", "mariadb"}, "mariadb": set[str]()}


def seen_by(node: str, cut: Mapping[str, Collection[str]]) -> NodeFacts:
    """What a node that is well sees when hosts are lost on some networks."""
    return replace(
        facts.node(
            pools={
                net: Pool(facts.members(**dict.fromkeys(cut.get(net, ()), FAILED)))
                for net in NETWORKS
            },
            echoes=facts.echoes(*((net, name) for net, names in cut.items() for name in names)),
        ),
        node=node,
    )


def doctor(
    cut: Mapping[str, Collection[str]],
    *,
    own: Mapping[str, Iterable[Finding]] | None = None,
    answers: tuple[Answer, ...] = (),
    answering: Collection[str] = NODES,
    outdated: Collection[str] = (),
) -> Diagnosis:
    """All the rules on a cluster of four of which hosts are lost on some networks. `own` is what
    nodes say of themselves besides."""
    dark = set(cut.get(MGMT, ()))
    checks = (
        *(c for c in CHECKS if c.node not in dark or c.service_name),
        *(check(name, "serfHealth", "critical") for name in dark),
        check("n1", "clustercheck"),
    )
    members = {net: facts.members(**dict.fromkeys(cut.get(net, ()), FAILED)) for net in NETWORKS}
    nomad = facts.nomad(
        nodes=tuple(
            replace(n, status="down" if n.name in dark else "ready") for n in facts.nomad().nodes
        )
    )
    cluster = facts.cluster(
        pools=members, consul=facts.consul(checks=checks), nomad=nomad, answers=answers
    )
    told = Told(
        nodes={
            name: Record(name, True, (*judge_node(seen_by(name, cut)), *(own or {}).get(name, ())))
            for name in NODES
        },
        cluster=Record("n1", True, judge_cluster(cluster)),
        checks=checks,
        outdated=frozenset(outdated),
    )
    snapshot = Snapshot(
        consul={
            net: {name: ConsulView(members[net.value], views.raft()) for name in SERVERS}
            for net in NetworkName
        },
        nomad={name: views.nomad_view() for name in SERVERS},
        robot=views.ROBOT,
        now=1000.0,
    )
    seen = Observation(
        "c1", NODES, told, "", status(views.context(), snapshot), frozenset(answering)
    )
    return decide(seen, NEEDS)


def roots(found: Diagnosis) -> list[tuple[str, str]]:
    return [(line.place, line.finding.subject) for line in found.bad]


EVERYWHERE = dict.fromkeys(NETWORKS, ("n2",))
FULL = Finding(Level.CRITICAL, "/", "is full")
CONSUL_DOWN = judge_node(
    facts.node(
        node="n2",
        pools={**(facts.node().pools or {}), STORAGE: Pool((), "refused")},
        units=(Unit("consul-storage", "failed", 0), Unit("nomad", "active", 0)),
    )
)
NO_DATABASE = tuple(Answer(name, "n3", "silent") for name in ("mariadb", "keystone", "glance"))


@pytest.mark.parametrize(
    ("found", "expected", "least"),
    [
        pytest.param(doctor(EVERYWHERE, answering=("n1", "n3", "n4")), [("n2", "host")], 15,
                     id="a host without power"),
        pytest.param(doctor(EVERYWHERE), [("n2", "consul-mgmt")], 15, id="its agents are dead"),
        pytest.param(doctor(EVERYWHERE, own={"n2": (FULL,)}), [("n2", "/")], 15,
                     id="a full disk has silenced it"),
        pytest.param(doctor(EVERYWHERE, outdated=("n2",)), [("n2", "certificates")], 15,
                     id="its certificates ended while it was away"),
        pytest.param(doctor({MGMT: ("n2",)}, answering=("n1", "n3", "n4")), [("n2", MGMT)], 7,
                     id="cut off on mgmt"),
        pytest.param(doctor({MGMT: ("n2",)}), [("n2", "consul-mgmt")], 7, id="no agent on mgmt"),
        pytest.param(doctor({STORAGE: ("n2",)}), [("n2", STORAGE)], 4, id="cut off on storage"),
        pytest.param(doctor({STORAGE: ("n2",)}, own={"n2": CONSUL_DOWN}),
                     [("n2", "consul-storage")], 5, id="no agent on storage"),
        pytest.param(doctor({STORAGE: ("n2", "n3", "n4")}), [("cluster", "network storage")], 4,
                     id="the switch of storage"),
        pytest.param(doctor({STORAGE: ("n2",)}, own={"n2": (FULL, *CONSUL_DOWN)}), [("n2", "/")], 6,
                     id="a full disk has stopped its agent"),
        pytest.param(doctor({}, answers=NO_DATABASE), [("cluster", "mariadb")], 2,
                     id="services without their database"),
        pytest.param(doctor({}, own={"n2": (FULL,), "n3": (FULL,)}), [("n2", "/"), ("n3", "/")], 0,
                     id="two faults are two causes"),
    ],
)  # fmt: skip
def test_one_fault_is_one_cause_with_the_rest_below(
    found: Diagnosis, expected: list[tuple[str, str]], least: int
) -> None:
    assert roots(found) == expected
    assert len(found.causes) >= least
    assert all(cause not in found.causes for cause in found.causes.values())


def test_a_host_that_is_just_starting_is_one_cause() -> None:
    """What was written down is from different moments then, and no single fault explains it."""
    found = doctor({})
    late = [
        Line("n2", Finding(Level.CRITICAL, STORAGE, "no agent", "", ("n2/consul-storage",))),
        Line("cluster", Finding(Level.WARNING, "Nomad nodes", "not ready", "", ("n2/nomad",))),
        Line("cluster", Finding(Level.WARNING, "service nomad", "6 of 9", "", ("n2/services",))),
        Line("n2", Finding(Level.WARNING, "bob-agent", "is not ready yet")),
        Line("n3", Finding(Level.WARNING, MGMT, "n2: its agent is gone", "", ("n2/mgmt",))),
        Line("n4", Finding(Level.WARNING, MGMT, "n2: its agent is gone", "", ("n2/mgmt",))),
    ]
    assert causes((*found.lines, *late), {}, {}) == {
        len(found.lines) + number: len(found.lines) + 4 for number in (0, 1, 2, 3, 5)
    }
    without = [line for line in late if line.place not in ("n3", "n4", "n2")]
    assert causes(without, {}, {}) == {1: 0}


def test_a_host_that_fails_on_purpose_is_nobodys_alarm() -> None:
    lost = views.with_members(n2=FAILED)
    going = OperationLine("01", "rehearse", "n2", "running")
    state = status(views.context(), replace(lost, robot=replace(views.ROBOT, operations=(going,))))
    told = Told({}, Record("n1", True, ()), (*CHECKS, check("n1", "clustercheck")))
    found = decide(Observation("c1", NODES, told, "", state, frozenset()))
    assert "on purpose" in next(line for line in found.bad if line.place == "n2").finding.what


def test_another_fault_on_a_lost_network_stays_one_of_its_own() -> None:
    tight = Finding(Level.CRITICAL, "memory", "less than 10% is free")
    found = doctor(EVERYWHERE, own={"n3": (tight,)}, answering=("n1", "n3", "n4"))
    assert sorted(roots(found)) == [("n2", "host"), ("n3", "memory")]


@pytest.mark.parametrize(
    ("why", "answering", "expected"),
    [
        ("refused", (), [("cluster", "hosts")]),
        ("refused", ("n1", "n4"), [("n2", "host"), ("n3", "host")]),
        ("refused", NODES, [("cluster", "Consul")]),
        ("x: certificate has expired", NODES, [("cluster", "certificates")]),
    ],
)
def test_a_silent_consul_has_a_cause_too(
    why: str, answering: Collection[str], expected: list[tuple[str, str]]
) -> None:
    nobody = dict.fromkeys(SERVERS, Unknown("no answer"))
    snapshot = Snapshot(dict.fromkeys(NetworkName, nobody), nobody, Unknown("no answer"), 1000.0)
    state = status(views.context(), snapshot)
    assert (
        roots(decide(Observation("c1", NODES, None, why, state, frozenset(answering)))) == expected
    )


def test_all_hosts_of_a_zone_point_to_what_they_share() -> None:
    together = dict.fromkeys(NETWORKS, ("n2", "n4"))  # zone rack0 of the builders
    assert roots(doctor(together, answering=("n1", "n3"))) == [("cluster", "zone rack0")]


def test_what_many_say_is_one_line() -> None:
    found = doctor(EVERYWHERE, answering=("n1", "n3", "n4"))
    (cause,) = set(found.causes.values())
    texts = merged(found.following(cause))
    assert "n1, n3, n4: mgmt, storage, tenant: n2: unreachable" in texts
    assert len(texts) < len(found.causes) / 2
