"""Timelines of facts, and the messages that they give."""

import random
from dataclasses import replace

import pytest

from bob.alerts import rules, weekly
from bob.alerts.facts import ComputeHa, Evaluation
from bob.alerts.model import State
from bob.backups import records as backups
from bob.cloud import crashes
from bob.operations.record import Operation
from bob.state import slots
from computeha.model import Isolation, Lease, Phase, Record, Stage, Times
from computeha.restart.facts import Crash, Recovery
from healthcheck.doctor.causes import Line
from healthcheck.findings import Level
from tests.unit.alerts.timeline import Timeline, found

ZONES = {"n1": "a", "n2": "b", "n3": "c", "n4": "c"}
N2 = frozenset({"n2"})


MEMORY = found("n1", "memory")
DEAD = [
    found("n2", "host"),
    found("n1", "mgmt", about=("n2/mgmt",)),
    found("cluster", "service mariadb", "2 of 3 healthy"),
    found("cluster", "service computeha", level=Level.CRITICAL, about=("n1/services",)),
    found("cluster", "failover"),
    found("cluster", "Ceph", "only 2 hosts have disks, but 3 replicas are needed"),
]


@pytest.fixture
def time():
    return Timeline(ZONES)


def evacuating(at, **hosts):
    leases = {
        host: Lease(host, "boot", 1, Phase.OPEN, 1, Times(), True, Isolation.FENCE, vms=vms)
        for host, vms in {"n2": ("a", "b"), **hosts}.items()
    }
    record = Record("n2", Stage.EVACUATING, proof="its BMC reports power off", at=at)
    return ComputeHa({"n2": record}, leases, names={"a": "web", "b": "db\nBcc: x"})


def test_a_dead_host_is_one_message_and_one_more_when_it_is_back(time):
    assert time.run(10, DEAD, down=N2) == [("critical", "n2/host")]
    done = Operation(
        id="1", kind="promote", target="n4", scopes=(), state="done", requested_by="robot"
    )
    assert time.run(1800, DEAD, down=N2) + time.run(5, DEAD, down=N2, finished=[done]) == []
    assert time.run(200, DEAD[2:]) + time.run(4000) == [("resolved", "n2/host")]
    assert "Robot: promote n4: done" in time.messages[-1].body
    assert time.state == State()


def test_the_message_waits_for_the_evacuation_and_has_each_downtime(time):
    at = time.now
    assert time.run(15, DEAD, down=N2, ha=evacuating(at)) == []
    assert time.run(10, DEAD, down=N2, ha=evacuating(at, n1=("a",))) == []
    assert len(time.run(600, DEAD, down=N2, ha=evacuating(at, n1=("a",), n3=("b",)))) == 1
    for part in (
        "its BMC reports power off", "web: running on n1, down for about 20 s",
        "db Bcc: x: running on n3, down for about 30 s", "no other may fail", "bob remove-node n2",
    ):  # fmt: skip
        assert part in time.messages[0].body
    time.run(30, ha=evacuating(at))  # it is up, but still fenced
    time.run(70)
    assert [each.title for each in time.messages] == ["n2 is down"] * 2


def test_a_host_is_not_back_while_it_is_being_unfenced(time):
    assert time.run(10, DEAD, down=N2) == [("critical", "n2/host")]
    assert time.run(200, ha=ComputeHa({"n2": Record("n2", Stage.UNFENCING)})) == []
    assert time.run(70) == [("resolved", "n2/host")]


def test_a_stuck_evacuation_does_not_hold_the_message_back(time):
    assert len(time.run(130, DEAD, down=N2, ha=evacuating(time.now))) == 1
    assert "web: not recovered yet" in time.messages[0].body


@pytest.mark.parametrize(
    "line",
    [
        MEMORY,
        found("cluster", "Ceph", "a disk is 87% full"),
        found("cluster", "Ceph", "Ceph reports: 1 pg inconsistent (PG_DAMAGED)"),
        found("cluster", "service nova", about=("n1/services",)),
        found("cluster", "service nova", level=Level.CRITICAL),
    ],
)
def test_a_dead_host_hides_no_other_fault(time, line):
    assert len(time.run(600, [*DEAD, line], down=N2)) == 2


def test_a_service_that_is_down_with_its_host_is_named(time):
    glance = found("cluster", "service glance", "0 of 1", Level.CRITICAL, ("n2/services",))
    assert len(time.run(600, [*DEAD, glance], down=N2)) == 1
    assert "service glance: 0 of 1" in time.messages[0].body


def test_a_zone_is_one_cause_until_all_of_it_is_back(time):
    assert time.run(60, down=frozenset({"n3", "n4"})) == [("critical", "zone/c")]
    assert time.run(600, down=frozenset({"n4"})) == []
    assert time.run(70) == [("resolved", "zone/c")]


def test_maintenance_is_silent_but_another_dead_host_is_not(time):
    assert time.run(1800, DEAD, down=N2, planned=N2) + time.run(120, DEAD[2:]) == []
    assert time.run(10, DEAD, down=N2 | {"n1"}, planned=N2) == [("critical", "n1/host")]


def test_a_blip_is_ignored_and_a_worsening_is_reported_once(time):
    assert time.run(30, [MEMORY]) + time.run(300) == []
    worse = [found("n1", "memory", level=Level.CRITICAL)]
    sent = [level for lines in ([MEMORY], worse) * 3 for level, _ in time.run(100, lines)]
    assert sent == ["warning", "critical"]


@pytest.mark.parametrize("seed", range(5))
def test_flapping_gives_at_most_four_messages(time, seed):
    chance = random.Random(seed)
    for _ in range(20):
        time.run(chance.randrange(5, 300), [MEMORY])
        time.run(chance.randrange(5, 300))
    time.run(2000)
    assert [each.level for each in time.messages] in (["warning", "resolved"] * n for n in (1, 2))


def test_a_fault_is_not_resolved_by_the_death_of_its_host(time):
    time.run(100, [found("n2", "disk sda")])
    assert time.run(600, DEAD, down=N2) == [("critical", "n2/host")]


@pytest.mark.parametrize("pattern", ["n1", "n1/memory", "*/memory", "*"])
def test_what_outlasts_a_silence_is_sent(time, pattern):
    silences = {pattern: time.now + 301, "n": time.now + 9999}
    assert time.run(300, [MEMORY], silences=silences) == []
    assert time.run(5, [MEMORY], silences=silences) == [("warning", "n1/memory")]


def test_repairs_and_failed_operations(time):
    assert time.run(600, repairs=["restart nova on n1"]) == [("info", "robot")]
    failed = Operation(id="1", kind="db-backup", target="mariadb", scopes=(), state="failed")
    assert time.run(100, operations=[failed]) == [("warning", "operation/1")]


@pytest.mark.parametrize(
    ("scope", "delayed"),
    [
        ("service/nova", True),
        (slots.scope("metal", "db1"), False),
        (backups.scope("nas", "run", "now"), False),
        (backups.scope("nas"), True),  # disaster recovery
    ],
)
def test_an_operation_delays_alerts_unless_it_is_a_task_or_a_backup(time, scope, delayed):
    running = [Operation(id="1", kind="any", target="x", scopes=(scope,), state="running")]
    assert time.run(100, [MEMORY], operations=running) == [("warning", "n1/memory")] * (not delayed)
    assert time.run(250, [MEMORY], operations=running) == [("warning", "n1/memory")] * delayed


def test_a_crash_is_one_message_with_its_downtime(time):
    crash = Crash("id1", "n2", (time.now,), "web")
    assert time.run(10, crash_findings(crash), crashes=[crash]) == []
    back = replace(crash, recovery=Recovery.RUNNING, back=time.now)
    assert time.run(7200, crash_findings(back), crashes=[back]) == [("info", "vm/crash")]
    assert time.messages[0].title == "VM web crashed on n2, and runs again after about 10 s"


def test_each_vm_that_stays_down_after_a_crash_is_an_alert(time):
    web, db = (Crash(vm, "n2", (time.now,), vm, Recovery.FAILED, why="why") for vm in ("web", "db"))
    for down in ([web], [web, db]):
        sent = time.run(300, crash_findings(*down), crashes=down)
        assert sent == [("critical", "cluster/crashed-VM")]
    assert "db crashed on n2, and stays off: why" in time.messages[-1].body


def crash_findings(*records):
    return [Line("cluster", each) for each in crashes.findings(records)]


def load(host="n1", **vms):
    rule = rules.Rule(name="busy", metric="vm.cpu_percent", above=80)
    series = [{"tags": {"vm": vm, "host": host}, "values": [[0, n]]} for vm, n in vms.items()]
    return {"busy": rules.evaluate(rule, series)}


def test_a_rule_follows_its_vm_and_outlasts_a_dead_store(time):
    assert time.run(5, rules=load(a=95, b=10)) == [("warning", "rule/busy/a")]
    assert time.run(300, rules=load("n3", a=95)) == []
    assert time.run(300, rules={"busy": Evaluation(rules.UNKNOWN)}) == []
    assert time.run(100, rules=load(a=5)) == [("resolved", "rule/busy/a")]


def test_no_data_is_never_taken_for_a_recovery(time):
    time.run(5, rules=load(a=95, b=95))
    assert time.run(100, rules=load(b=95)) == [("no data", "rule/busy/a")]
    assert time.run(600, rules=load()) == [("no data", "rule/busy")]
    assert time.run(100, rules=load(b=95)) == [("resolved", "rule/busy")]


def test_many_series_are_one_message(time):
    many = load(**{f"vm{n}": 99 for n in range(500)})
    assert time.run(100, rules=many) == [("warning", "rule/busy/many")]
    assert time.run(100, rules=load(a=1)) == [("resolved", "rule/busy/many")]


def test_the_weekly_report(time):
    monday = 1704088800  # 2024-01-01 06:00 UTC
    assert weekly.is_due(monday - 1, monday)
    assert not weekly.is_due(monday, monday + weekly.WEEK - 1)
    time.run(100, [MEMORY])
    report = weekly.report("report", replace(time.facts, now=time.now), time.messages, None)
    assert report.title == "weekly report: degraded"
    assert "1 x n1: memory: is bad" in report.body


def test_a_service_that_starts_for_the_first_time_is_silent_until_its_operation_ends(time):
    names = "service nova", "service nova-console", "keystone", "service glance"
    down = [found("cluster", name, "0 of 1 healthy", Level.CRITICAL) for name in names]
    new = frozenset({"nova", "keystone"})
    assert time.run(900, down, starting=new) == [("critical", "cluster/service-glance")]
    assert len(time.run(70, down)) == 3
