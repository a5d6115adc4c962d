"""Every rule about the cluster, as a table: what was seen, and what is said of it."""

from __future__ import annotations

from dataclasses import replace

import pytest

from bob.clients.consul import Check, MemberStatus
from healthcheck.cluster.decide import decide
from healthcheck.cluster.facts import Answer, Ceph, ClusterFacts, Complaint, DesiredNode
from healthcheck.findings import Finding, Level
from tests.unit.healthcheck.health_facts import (
    ALLOCATIONS,
    CHECKS,
    NETWORKS,
    NODES,
    SERVERS,
    check,
    cluster,
    consul,
    job,
    members,
    nomad,
)

FAILED = MemberStatus.FAILED
CRITICAL, WARNING, NOTE = Level.CRITICAL, Level.WARNING, Level.NOTE

RUNNING = job().allocations
# What ran before on n3, and on a node that was removed since: Nomad lists both for an hour.
UPDATED = (
    *RUNNING,
    *(replace(RUNNING[0], id=n, node_id=n, status="complete") for n in ("id-n3", "id-n9")),
)


def told(facts: ClusterFacts) -> list[Finding]:
    return [finding for finding in decide(facts) if finding.level is not Level.OK]


def gone(*names: str) -> ClusterFacts:
    """These nodes have failed on every network."""
    pool = members(**dict.fromkeys(names, FAILED))
    return cluster(pools=dict.fromkeys(NETWORKS, pool))


def desiring(**specs: DesiredNode) -> ClusterFacts:
    return cluster(consul=consul(specs={**consul().specs, **specs}))


def checked(*checks: object) -> ClusterFacts:
    return cluster(consul=consul(checks=(*CHECKS, *checks)))


def master(node: str, status: str = "passing") -> Check:
    return check(node, "redis-master", status, tags=("role",))


def test_a_healthy_cluster_has_nothing_to_complain_of() -> None:
    assert told(cluster()) == []
    assert {finding.subject for finding in decide(cluster())} == {
        "Consul servers", "Nomad servers", *NETWORKS, "Nomad nodes", "service demo",
    }  # fmt: skip


def test_nothing_seen_yet_is_nothing_said() -> None:
    assert decide(ClusterFacts()) == ()


@pytest.mark.parametrize(
    ("facts", "level", "subject", "what"),
    [
        (cluster(consul=consul(leader="")), CRITICAL, "Consul servers", "no leader"),
        (cluster(nomad=nomad(leader="")), CRITICAL, "Nomad servers", "no leader"),
        (cluster(consul=consul(robot=False)), WARNING, "robot", "no leader"),
        (cluster(pools={**dict.fromkeys(NETWORKS, members()), "storage": members(n4=FAILED)}),
         WARNING, "storage", "n4 is missing"),
        (desiring(n5=DesiredNode("client", "member")), WARNING, "mgmt", "n5 is missing"),
        (cluster(nomad=nomad(nodes=nomad().nodes[:3])), WARNING, "Nomad nodes", "n4 is not ready"),
        (cluster(consul=consul(voters=frozenset({"n1", "n2"}))), WARNING, "Consul servers",
         "n3 is not a voter"),
        (desiring(n4=DesiredNode("client", "maintenance")), NOTE, "maintenance", "n4: no service"),
        (cluster(nomad=nomad(jobs=(job(desired=3),))), WARNING, "service demo", "2 of 3 healthy"),
        (cluster(nomad=nomad(jobs=(job(allocations=()),))), CRITICAL, "service demo",
         "0 of 2 healthy"),
        (checked(check("n3", "web", "critical", instance=f"_nomad-task-{ALLOCATIONS[0]}-g-web")),
         WARNING, "service demo", "1 of 2 healthy"),
        (checked(check("n1", "rabbitmq"), check("n2", "rabbitmq", "critical")), WARNING,
         "service rabbitmq", "1 of 2 passing; not on n2"),
        (checked(check("n1", "computeha", "warning", "1 of 3 hosts need attention\nn3 ..."),
                 check("n2", "computeha")), WARNING,
         "service computeha", "1 of 2 passing; n1 reports: 1 of 3 hosts need attention"),
        (checked(check("n1", "rabbitmq", "critical")), CRITICAL, "service rabbitmq",
         "0 of 1 passing; not on n1"),
        (checked(replace(check("n1", "web", "critical", "refused"), type="http")), CRITICAL,
         "service web", "0 of 1 passing; not on n1"),
        (checked(master("n1", "critical"), master("n2", "critical")), CRITICAL,
         "service redis-master", "no instance has this role"),
        (checked(check("n2", "nodecheck", "critical", "1 critical")), CRITICAL, "nodecheck",
         "n2 reports problems"),
        (cluster(answers=(Answer("keystone", "n1"), Answer("keystone", "n2", "refused"))), WARNING,
         "keystone", "n2: refused"),
        (cluster(answers=(Answer("mariadb", "n1", "no greeting"),)), CRITICAL, "mariadb",
         "n1: no greeting"),
        (cluster(ceph=Ceph("HEALTH_WARN", (Complaint("1 osds down", "look"),))), WARNING, "Ceph",
         "1 osds down"),
        (cluster(ceph=Ceph("HEALTH_ERR")), CRITICAL, "Ceph", "HEALTH_ERR"),
        (cluster(missing={"Nomad": "hangs"}), WARNING, "Nomad", "cannot be checked"),
    ],
)  # fmt: skip
def test_what_is_wrong_is_told_with_a_cure(
    facts: ClusterFacts, level: Level, subject: str, what: str
) -> None:
    found = [finding for finding in told(facts) if finding.subject == subject]
    assert [finding.level for finding in found] == [level]
    assert found[0].what.startswith(what)
    assert found[0].cure


def test_a_service_that_nobody_has_asked_yet_is_no_fault() -> None:
    """So it is for some seconds after `bob init`."""
    assert told(checked(replace(check("n1", "nomad-client", "critical"), type="http"))) == []


def test_one_instance_has_a_role_and_the_others_are_well() -> None:
    assert told(checked(master("n1", "critical"), master("n2"))) == []


def test_a_role_that_says_why_nobody_has_it_is_quoted() -> None:
    tags, said = ("role", "says-why"), "port: nothing listens\nStart it."
    way = replace(check("n1", "tunnel-m", "critical", tags=tags), output=said)
    (found,) = told(checked(way))
    assert (found.level, found.what, found.cure) == (WARNING, "port: nothing listens", "Start it.")
    assert told(checked(way, check("n2", "tunnel-m", tags=tags))) == []


@pytest.mark.parametrize("left", ["", "TTL expired", "its last report"])
def test_a_former_holder_of_a_role_does_not_hide_the_reason(left: str) -> None:
    tags = ("role", "says-why")
    holder = replace(check("n1", "tunnel-m", "warning", tags=tags), output="port: nothing listens")
    former = replace(check("n3", "tunnel-m", "critical", tags=tags), output=left)
    assert [found.what for found in told(checked(holder, former))] == ["port: nothing listens"]


def test_a_lost_host_has_no_role() -> None:
    lost = replace(CHECKS[0], status="critical")
    found = told(cluster(consul=consul(checks=(lost, master(lost.node)))))
    assert "no instance has this role" in {finding.what for finding in found}


@pytest.mark.parametrize(
    ("lost", "level", "what"),
    [
        (("n3",), WARNING, "n3 is down; one more failure stops the cluster"),
        (("n2", "n3"), CRITICAL, "n2, n3 is down; the quorum is lost"),
    ],
)
def test_lost_servers_are_weighed_by_what_may_still_be_lost(
    lost: tuple[str, ...], level: Level, what: str
) -> None:
    found = {finding.subject: finding for finding in told(gone(*lost))}
    for part in ("Consul servers", "Nomad servers"):
        assert (found[part].level, found[part].what) == (level, what)


def test_five_servers_bear_more() -> None:
    five = frozenset({*SERVERS, "n4", "n5"})
    pool = (*members(n4=FAILED), replace(members()[0], name="n5"))
    facts = cluster(
        pools=dict.fromkeys(NETWORKS, pool), consul=consul(voters=five), nomad=nomad(voters=five)
    )
    found = {finding.subject: finding for finding in told(facts)}
    assert found["Consul servers"].what == "n4 is down; 1 more may fail"


@pytest.mark.parametrize("output", ["TTL expired", "stopped", None])
def test_a_node_that_is_there_but_says_nothing_is_told(output: str | None) -> None:
    others = tuple(c for c in CHECKS if (c.node, c.service_name) != ("n2", "nodecheck"))
    own = () if output is None else (check("n2", "nodecheck", "critical", output),)
    (finding,) = told(cluster(consul=consul(checks=(*others, *own))))
    assert (finding.level, finding.what) == (WARNING, "n2 sends no health report")


@pytest.mark.parametrize(
    "facts",
    [
        desiring(n5=DesiredNode("client", "joining")),
        desiring(n5=DesiredNode("client", "leaving")),
        cluster(nomad=nomad(jobs=(job(stopped=True, allocations=()),))),
        cluster(nomad=nomad(jobs=(job(type="batch", allocations=()),))),
        cluster(nomad=nomad(jobs=(job(type="system", desired=1),))),  # as many as Nomad has placed
        cluster(nomad=nomad(jobs=(job(type="system", allocations=UPDATED),))),
        cluster(ceph=Ceph("HEALTH_OK")),
        checked(check("n1", "bob", "critical"), check("n1", "clustercheck", "critical")),
    ],
)
def test_what_is_in_order_is_not_complained_of(facts: ClusterFacts) -> None:
    assert told(facts) == []


def test_a_silent_nodecheck_of_a_dead_node_is_no_news() -> None:
    facts = gone("n4")
    assert "nodecheck" not in {finding.subject for finding in told(facts)}
    assert {finding.what for finding in told(facts)} == {"n4 is missing"}
    assert len(NODES) == 4
