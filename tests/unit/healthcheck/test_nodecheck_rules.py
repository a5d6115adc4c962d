"""Every rule about a node, as a table: what was seen, and what is said of it."""

from __future__ import annotations

from dataclasses import replace

import pytest

from bob.clients.consul import MemberStatus
from healthcheck.findings import Finding, Level
from healthcheck.node.decide import decide
from healthcheck.node.facts import Clock, Disk, Leg, Memory, Mount, NodeFacts, Pool, Unit
from tests.unit.healthcheck.health_facts import (
    GIB,
    echoes,
    nic,
    node,
    space,
    with_nic,
    with_pool,
)

FAILED, LEFT = MemberStatus.FAILED, MemberStatus.LEFT
CRITICAL, WARNING, NOTE = Level.CRITICAL, Level.WARNING, Level.NOTE


def told(facts: NodeFacts) -> list[Finding]:
    """What is not simply well."""
    return [finding for finding in decide(facts) if finding.level is not Level.OK]


def test_a_healthy_node_has_nothing_to_complain_of() -> None:
    assert told(node()) == []
    assert {finding.subject for finding in decide(node())} == {
        "mgmt", "storage", "tenant", "/", "disk sda", "memory", "clock", "consul-mgmt", "nomad",
    }  # fmt: skip


def test_nothing_seen_yet_is_nothing_said() -> None:
    assert decide(NodeFacts("n1", {"mgmt": "10.0.0.1"})) == ()


@pytest.mark.parametrize(
    ("facts", "level", "subject", "what", "cure"),
    [
        (with_nic("storage", None), CRITICAL, "storage", "no NIC has the address", "Restore it on"),
        (with_nic("storage", nic(on=False)), CRITICAL, "storage", "eth1 is administratively down",
         "ip link set eth1 up"),
        (with_nic("storage", nic(carrier=False)), CRITICAL, "storage", "eth1 has no link",
         "cable of eth1"),
        (with_nic("tenant", nic("bond0", legs=(Leg("eth2", True), Leg("eth3", False)))), WARNING,
         "tenant", "bond0 runs on 1 of 2 NICs: eth3 has no link", "cable of eth3"),
        (replace(node(), recent={("link", "mgmt"): 6}), WARNING, "mgmt",
         "the link of eth0 is flapping", "Replace the cable of eth0"),
        (with_pool("storage", error="connection refused"), CRITICAL, "storage",
         "this node's Consul agent is not responding", "systemctl status consul-storage"),
        (with_pool("storage", "n2", "n3", "n4", n2=FAILED, n3=FAILED, n4=FAILED), CRITICAL,
         "storage", "none of 3 neighbours can be reached", "switch port"),
        (with_pool("storage", "n3", n3=FAILED), WARNING, "storage", "n3: unreachable", "BMC"),
        (with_pool("storage", n3=FAILED), WARNING, "storage",
         "n3: the host responds, but its Consul agent is down", "systemctl status consul-storage"),
        (with_pool("storage", "n3"), WARNING, "storage",
         "n3: alive in gossip, but our probes get no reply", "MTU of storage"),
        (node(spaces=(space(hangs=True, mount=Mount("/nfs", "nfs4")),)), CRITICAL, "/nfs",
         "is not responding (nfs4)", "umount -f -l /nfs"),
        (node(spaces=(space(hangs=True),)), CRITICAL, "/", "is not responding (ext4)",
         "Check dmesg and the load"),
        (node(spaces=(space(mount=Mount("/", "ext4", readonly=True)),)), CRITICAL, "/",
         "is read-only", "dmesg"),
        (node(spaces=(space(free=3 * GIB),)), CRITICAL, "/", "is full", "Free some space"),
        (node(spaces=(space(free=10 * GIB),)), WARNING, "/", "is nearly full",
            "Free some space"),
        (node(spaces=(space(inodes_free=10_000),)), CRITICAL, "/", "has no inodes left",
            "small"),
        (node(spaces=(space(inodes_free=90_000),)), WARNING, "/", "has few inodes left",
            "small"),
        (node(disks=(Disk("sda", False),)), CRITICAL, "disk sda", "reports that it is failing",
         "smartctl -a /dev/sda"),
        (node(disks=(Disk("nvme0n1", True, "rated endurance"),)), WARNING, "disk nvme0n1",
            "rated endurance",
         "replace it"),
        (node(memory=Memory(16 * GIB, GIB, 0)), WARNING, "memory", "less than 10% is free", "ps "),
        (node(memory=Memory(16 * GIB, GIB // 2, 0)), CRITICAL, "memory", "less than 10% is free",
         "ps "),
        (node(recent={("killed", ""): 1}), WARNING, "memory",
            "the kernel's OOM killer has killed processes",
         "journalctl -k"),
        (node(echoes=echoes(ahead=-0.7)), WARNING, "clock",
         "differs from most neighbours by a fraction of a second", "timedatectl"),
        (node(echoes=echoes(ahead=30.0)), CRITICAL, "clock",
         "differs from most neighbours by seconds", "timedatectl"),
        (node(clock=Clock(False, 16.0)), NOTE, "clock", "is not synchronised by NTP", "chrony"),
        (node(units=(Unit("nomad", "failed", 0, "exit-code"),)), CRITICAL, "nomad",
         "is not running: failed (exit-code)", "journalctl -u nomad"),
        (node(units=(Unit("nomad", "", 0),)), CRITICAL, "nomad", "is not running: unknown",
         "systemctl restart nomad"),
        (node(units=(Unit("nomad", "activating", 0),)), WARNING, "nomad", "is not ready yet",
         "journalctl"),
        (node(units=(Unit("nomad", "activating", 3),), recent={("restarts", "nomad"): 3}),
         CRITICAL, "nomad", "exits right after each start", "journalctl"),
        (node(units=(Unit("bob-agent", "activating", 0),), lost_python="3.11"), CRITICAL,
         "bob-agent", "cannot run: it was built for Python 3.11", "bob init -f"),
        (node(recent={("restarts", "nomad"): 3}), WARNING, "nomad", "keeps restarting",
         "journalctl"),
        (node(missing={"units": "systemctl hangs"}), WARNING, "units",
         "cannot be checked: systemctl hangs", "journalctl"),
    ],
)  # fmt: skip
def test_what_is_wrong_is_told_once_with_a_cure(
    facts: NodeFacts, level: Level, subject: str, what: str, cure: str
) -> None:
    (finding,) = told(facts)
    assert (finding.level, finding.subject) == (level, subject)
    assert finding.what.startswith(what)
    assert cure in finding.cure


@pytest.mark.parametrize(
    "facts",
    [
        with_pool("storage", "n3", n3=LEFT),  # it left in order: nobody expects an answer
        node(echoes=echoes(*((net, "n3") for net in ("mgmt", "storage", "tenant")))),  # no daemon
        node(spaces=(space(size=4000 * GIB, free=100 * GIB),)),  # 2.5 % of much is a lot
        node(spaces=(space(mount=Mount("/iso", "ext4", readonly=True, wants_readonly=True)),)),
        node(spaces=(space(size=0, free=0, inodes=0, inodes_free=0),)),  # just unmounted
        node(disks=(Disk("vda", None),)),  # a virtual disk says nothing
        node(recent={("link", "mgmt"): 5, ("restarts", "nomad"): 2}),
        node(echoes=echoes(ahead=0.4)),
        node(echoes={}, clock=None),
    ],
)
def test_what_is_in_order_is_not_complained_of(facts: NodeFacts) -> None:
    assert told(facts) == []


STALE = {who: replace(echo, fresh=who != ("storage", "n3")) for who, echo in echoes().items()}


@pytest.mark.parametrize(
    ("facts", "what"),
    [
        (node(echoes=STALE), []),  # gossip sees it: one late answer is no news
        (replace(with_pool("storage", n3=FAILED), echoes=STALE), ["n3: unreachable"]),
    ],
)
def test_a_late_answer_counts_only_together_with_gossip(facts: NodeFacts, what: list[str]) -> None:
    assert [finding.what for finding in told(facts)] == what


def test_one_neighbour_with_a_wrong_clock_is_its_own_problem() -> None:
    found = echoes() | {
        who: replace(echo, ahead=60.0) for who, echo in echoes().items() if who[1] == "n2"
    }
    assert told(node(echoes=found)) == []


def test_of_two_clocks_none_is_called_far_wrong() -> None:
    pair = {who: echo for who, echo in echoes(ahead=60.0).items() if who[1] == "n2"}
    (finding,) = told(node(echoes=pair))
    assert finding.level is WARNING and "its only neighbour" in finding.what


def test_a_slow_echo_measures_no_clock() -> None:
    slow = {who: replace(echo, took=3.0, ahead=60.0) for who, echo in echoes().items()}
    assert "clock" not in {finding.subject for finding in told(node(echoes=slow))}


def test_many_neighbours_are_counted_not_listed() -> None:
    extra = tuple(f"m{number}" for number in range(8))
    pool = Pool((*with_pool("storage", **dict.fromkeys(extra, FAILED)).pools["storage"].members,))  # type: ignore[index]
    facts = node()
    facts = replace(facts, pools={**(facts.pools or {}), "storage": pool})
    (finding,) = told(facts)
    assert finding.what == "m0, m1, m2, m3, m4 and 3 more: unreachable"


@pytest.mark.parametrize(
    ("mgmt", "storage", "tenant", "noted"),
    [
        ({"sw1"}, {"sw1"}, {"sw1"}, True),
        ({"sw1"}, {"sw1", "sw2"}, {"sw1"}, False),  # a bond on two of them
        ({"sw1"}, {"sw1"}, {"sw2"}, False),
        ({"sw1"}, {"sw1"}, set(), False),  # who says nothing may be another one
    ],
)
def test_one_switch_for_all_networks_is_noted(
    mgmt: set[str], storage: set[str], tenant: set[str], noted: bool
) -> None:
    behind = {"mgmt": frozenset(mgmt), "storage": frozenset(storage), "tenant": frozenset(tenant)}
    found = told(node(switches=behind))
    assert [(one.level, one.subject) for one in found] == [(NOTE, "networks")] * noted
    assert all("sw1" in one.what for one in found)


def test_a_slow_network_is_noted_and_a_slow_neighbour_is_not() -> None:
    slow = {who: replace(echo, took=0.6) for who, echo in echoes().items() if who[0] == "storage"}
    (found,) = told(node(echoes=echoes() | slow))
    assert (found.level, found.subject) == (NOTE, "storage")
    assert found.what.startswith("is slow")
    first = dict([next(iter(slow.items()))])
    assert told(node(echoes=echoes() | first)) == []


@pytest.mark.parametrize(("names", "count"), [(False, 1), (True, 0), (None, 0)])
def test_programs_that_do_not_find_consul_are_told(names: bool | None, count: int) -> None:
    assert [found.subject for found in told(node(names=names))] == ["names"] * count
