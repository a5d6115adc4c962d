"""Which replicas and workers the robot replaces, and what it tells `bob doctor`."""

import random
from dataclasses import replace

import pytest

from bob.project_services.k8s import listing, members, workers
from bob.project_services.k8s.keeping import orders
from bob.project_services.k8s.records import Cluster, State
from bob.project_services.k8s.workers import Vm
from bob.project_services.netns import decide
from bob.project_services.netns.decide import Host
from sidecars.k8s.controller.volumes import is_stuck
from sidecars.k8s.records import DEAD, DELETING, DRAINING, Orders, Report
from sidecars.netns import records as netns
from sidecars.netns.records import Replica
from tests.unit.project_services.k8s_records import NEW, SPEC, running, worker

HOSTS = {f"n{each}": Host() for each in (1, 2, 3)}
DOWN = Host(reports=False, accepts=False, lost=True)


def ports(state):
    return [Replica(each, each, "", f"192.168.0.10{each[1]}") for each in state.hosts]


def without(cluster, *numbers):
    return replace(cluster, reports={n: e for n, e in cluster.reports.items() if n not in numbers})


class Etcd:
    """etcd's membership, as the replicas would change it."""

    def __init__(self):
        self.voters, self.learners = set(), set()

    def reports(self, state, hosts):
        up = {each.peer_url: each.number for each in state.members if hosts[each.host].reports}
        self.voters = self.voters or {url for url in up if up[url] == members.seed(state)}
        if 2 * len(self.voters & up.keys()) <= len(self.voters):
            return {number: Report(number) for number in up.values()}
        self.voters |= self.learners & up.keys()
        self.learners -= self.voters
        peers = {min(self.voters & up.keys()): sorted(self.voters | self.learners)}
        return {
            n: Report(n, "", e in self.voters, e in self.voters, peers=peers.get(e, []))
            for e, n in up.items()
        }

    def apply(self, change):
        self.voters.discard(change.get("remove"))
        self.learners = self.learners - {change.get("remove")} | {change.get("add")} - {None}
        assert len(self.learners) <= 1


@pytest.mark.parametrize("seed", range(40))
def test_no_order_of_host_failures_costs_etcd_its_quorum_for_good(seed):
    chance, etcd, state = random.Random(seed), Etcd(), State()
    hosts = {f"n{each}": Host() for each in range(1, chance.randint(4, 6))}
    for turn in range(120):
        if turn > 100:
            hosts = dict.fromkeys(hosts, Host())
        elif chance.random() < 0.4:
            hosts[chance.choice([*hosts])] = chance.choice([DOWN, Host(), Host()])
        cluster = Cluster(SPEC, state, etcd.reports(state, hosts))
        failed = [each.number for each in state.members if hosts[each.host].lost]
        state = members.plan(cluster, hosts, ports(state), {}, failed)
        etcd.apply(members.change(replace(cluster, state=state)))
        assert len({each.host for each in state.members}) == len(state.members) <= 3
    assert etcd.voters == {each.peer_url for each in state.members} and len(etcd.voters) == 3


def test_a_single_replica_outlives_the_removal_of_its_host():
    spec, etcd, state, seen = replace(SPEC, single_replica=True), Etcd(), State(), []
    for first in (Host(), Host(accepts=False, leaving=True)):
        hosts = HOSTS | {"n1": first, "n4": Host()}
        for _ in range(20):
            cluster = Cluster(spec, state, etcd.reports(state, hosts))
            state = members.plan(cluster, hosts, ports(state), {}, ())
            etcd.apply(members.change(replace(cluster, state=state)))
        assert etcd.voters == {each.peer_url for each in state.members}
        seen.append(state.hosts)
    assert seen == [["n1"], ["n2", "n3", "n4"]]


@pytest.mark.parametrize(
    ("voters", "for_good", "waits"),
    [
        ("1", False, False),
        ("1", True, True),
        ("100", True, True),
        ("110", False, True),
        ("111", True, False),
        ("011", False, False),
    ],
)
def test_a_drain_waits_for_the_other_replicas(voters, for_good, waits):
    states = {f"n{n}": netns.State(report={netns.VOTER: e == "1"}) for n, e in enumerate(voters, 1)}
    assert decide.needs(states, "n1", (), for_good=for_good) == waits


def test_a_lost_member_waits_for_a_spare_host_and_keeps_its_data_until_etcd_is_whole():
    cluster, hosts = without(running(), 3), HOSTS | {"n3": DOWN}
    assert members.plan(cluster, hosts, ports(cluster.state), {}, [3]) == cluster.state
    state = members.plan(cluster, hosts | {"n4": Host()}, ports(cluster.state), {}, [3])
    assert (state.hosts, state.retired) == (["n1", "n2", "n4"], {"3": "n3"})
    assert not members.erasable(replace(cluster, state=state))


def test_certificates_are_renewed_one_replica_at_a_time():
    def due(cluster, now, hosts=HOSTS):
        return [each.number for each in members.to_restart(cluster, hosts, "a", now)]

    soon = 1e12 - 86400
    assert (due(running(), 0), due(running(), soon), due(without(running(), 3), soon)) == (
        [],
        [2],
        [3],
    )
    assert due(running(), soon, HOSTS | {"n3": Host(draining=True)}) == []
    assert due(without(running(), 1, 2, 3), 2e12) == [1, 2, 3]


def stages(cluster, failed=(), **first):
    vms = {e.number: Vm(e.server, **first if e.number == 1 else {}) for e in cluster.state.workers}
    return [each.stage for each in workers.plan(cluster, vms, failed).workers]


def test_a_worker_on_a_silent_host_is_replaced_only_once_it_is_fenced():
    cluster = running([worker(1), worker(2)], {"shop-2": {"ready": True}})
    assert stages(cluster, [1], reachable=False) == ["", ""]
    assert stages(cluster, reachable=False, fenced=True) == [DEAD, "", ""]
    assert stages(cluster, [1]) == [DELETING, ""]


def test_a_fault_of_all_workers_costs_only_one():
    assert stages(running([worker(1), worker(2)], {}), [1, 2]) == [DELETING, ""]
    assert stages(running([worker(2), worker(3, token="new")], {}), [2]) == ["", ""]


def test_an_upgrade_drains_one_worker_after_its_successor_is_ready():
    old, new = [worker(1), worker(2)], worker(3, disk=NEW.disk)
    assert stages(without(running(old, release=NEW), 3)) == ["", ""]
    assert stages(running(old, release=NEW)) == ["", "", ""]
    assert stages(running([*old, new], running(old).nodes, release=NEW)) == ["", "", ""]
    assert stages(running([*old, new], release=NEW)) == ["", DRAINING, ""]
    draining = [old[0], worker(2, stage=DRAINING), new]
    for waits, stage in (("a budget", DRAINING), ("", DELETING)):
        assert stages(running(draining, {"shop-2": {"waits": waits}}, release=NEW)) == [
            "",
            stage,
            "",
        ]


def test_each_fault_is_one_finding():
    def found(cluster, hosts=HOSTS):
        return listing.summary(cluster).state, [
            e.what for e in listing.findings(cluster, hosts, "shop", "", 0)
        ]

    whole = running([worker(1), worker(2)])
    assert found(whole) == ("ready", [])
    assert found(without(whole, 3)) == ("degraded", ["its control plane is degraded"])
    assert found(without(whole, 3), HOSTS | {"n3": Host(draining=True)}) == ("degraded", [])
    assert found(without(whole, 1, 2, 3)) == ("down", ["its API is down"])
    assert found(running([worker(1)], {}, workers=1)) == (
        "degraded",
        ["workers are not ready: shop-1"],
    )
    whole.leader.inside["stuck"] = True
    assert found(whole)[1] == ["a volume cannot be attached or detached"]


def test_an_attachment_is_stuck_once_it_has_long_been_pending():
    def stuck(now, attached, **times):
        times["creationTimestamp"] = "1970-01-01T00:00:00Z"
        return is_stuck({"metadata": times, "status": {"attached": attached}}, now)

    deleted = {"deletionTimestamp": "1970-01-01T01:00:00Z"}
    assert stuck(700, False) and not stuck(500, False) and not stuck(700, True)
    assert stuck(4300, True, **deleted) and not stuck(3700, True, **deleted)


def test_records_survive_consul():
    cluster = running([worker(1), worker(2, stage=DEAD)])
    assert State.parse(cluster.state.dump()) == cluster.state
    assert Orders.parse(orders(cluster).dump()).workers == [worker(1)]
