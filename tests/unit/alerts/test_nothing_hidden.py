"""Neither an open alert nor an absent host hides a new or worse cause."""

import json
import random
from dataclasses import dataclass, field, replace

import pytest

from bob.alerts import lifecycle, members, rules
from bob.alerts.facts import Attention, ComputeHa
from bob.alerts.model import State
from bob.daemon import codec
from bob.storage.judging import judge
from bob.storage.record import Storage
from bob.storage.report import DiskFacts, Report
from computeha.model import Isolation, Lease, Phase, Times
from healthcheck.cluster.decide import decide
from healthcheck.cluster.facts import ClusterFacts
from healthcheck.cluster.services import parse_report
from healthcheck.doctor.causes import Line
from healthcheck.findings import Finding, Level
from tests.unit.alerts.timeline import Timeline, found

HOSTS = [f"node-{n:02}" for n in range(1, 7)]
ZONES = dict(zip(HOSTS, "aabbcc", strict=True))
HOUR = 3600
FAILOVER = found("cluster", "failover", "the VMs of node-02 would not all fit on the other hosts")
HA_CHECK = found("cluster", "service computeha", "2 of 3 passing", about=("node-06/services",))


@pytest.fixture
def time():
    return Timeline(ZONES, cycle=30)


def ceph(percent=10, down=(), **more):
    """The doctor's lines for six hosts with two OSDs each, by way of their stored forms."""
    disks = [
        DiskFacts(id=n, node=HOSTS[n // 2], up=n not in down, taken=True, size=100, used=10)
        for n in range(12)
    ]
    disks[0] = disks[0].model_copy(update={"used": percent})
    report = Report(at=0.0, disks=disks, managers=("node-01",), **more)
    report = report.model_copy(update={"troubles": judge(report, Storage(), 0.0).troubles})
    findings = decide(ClusterFacts(ceph=parse_report(report.model_dump(mode="json"))))
    return [Line("cluster", Finding.from_json(each.as_json())) for each in findings]


def full_disks(vms):
    rule = rules.Rule(name="full", metric="vm_filesystem.used_percent", above=90)
    series = [
        {"tags": {"vm": f"id{n}", "name": f"vm-{n}"}, "values": [[0, 99 if n in vms else 1]]}
        for n in {-1, *vms}
    ]
    return {"full": rules.evaluate(rule, series)}


def attention(**levels):
    hosts = {h.replace("_", "-"): Attention(level, "it is held") for h, level in levels.items()}
    return ComputeHa(leader="node-06", attention=hosts)


def test_each_stage_of_a_full_ceph_is_reported(time):
    sent = [time.run(HOUR, ceph(percent)) for percent in (86, 88, 91, 96, 91, 96)]
    warning, critical = [("warning", "cluster/Ceph-full")], [("critical", "cluster/Ceph-full")]
    assert sent == [warning, [], warning, critical, [], critical]
    assert "writes are blocked" in time.messages[-1].title


def test_an_error_of_ceph_is_critical_and_leaves_its_warnings_alone(time):
    checks = {"PG_DAMAGED": "1 pg inconsistent", "SLOW_OPS": "3 slow ops"}
    assert time.run(HOUR, ceph(checks=checks, errors=("PG_DAMAGED",))) == [
        ("critical", "cluster/Ceph-PG_DAMAGED"),
        ("warning", "cluster/Ceph-SLOW_OPS"),
    ]


def test_each_dead_osd_is_reported(time):
    sent = [time.run(HOUR, ceph(down=down)) for down in ([0], [0, 2], [0, 2, 3])]
    assert sent == [[("warning", f"cluster/Ceph-osd-down-node-0{n}")] for n in (1, 2, 2)]
    assert "New: osd.3" in time.messages[-1].body


def test_a_host_that_fails_again_is_reported_while_its_zone_has_an_alert(time):
    def running(vm):
        lease = Lease(
            "node-02", "boot", 1, Phase.OPEN, 1, Times(), True, Isolation.FENCE, vms=(vm,)
        )
        return ComputeHa(leases={"node-02": lease})

    zone = frozenset(HOSTS[:2])
    assert time.run(600, down=zone, ha=running("before")) == [("critical", "zone/a")]
    assert time.run(2 * HOUR, down=frozenset(HOSTS[:1])) == []
    assert time.run(600, down=zone, ha=running("after")) == [("critical", "zone/a")]
    body = time.messages[-1].body
    assert "New: node-02" in body and "after" in body and "before" not in body


def test_compute_ha_is_excused_only_for_the_absent_host(time):
    absent = {"planned": frozenset({"node-01"})}
    assert time.run(HOUR, [HA_CHECK], ha=attention(node_01="critical"), **absent) == []
    both = attention(node_01="warning", node_03="critical")
    assert time.run(HOUR, [HA_CHECK], ha=both, **absent) == [
        ("critical", "cluster/service-computeha")
    ]
    assert "node-03: it is held" in time.messages[-1].body
    assert "node-01" not in time.messages[-1].body


def test_lost_redundancy_is_excused_only_if_it_began_with_the_absence(time):
    absent = {"planned": frozenset({"node-01"})}
    mariadb = found("cluster", "service mariadb", "2 of 3 healthy")
    assert time.run(5 * HOUR, [mariadb], **absent) == []
    assert time.run(HOUR, [mariadb, FAILOVER], **absent) == [("warning", "cluster/failover")]


@pytest.mark.parametrize("counts", [(21, 22), (21, 500), (500, 501)])
def test_a_group_of_series_is_reported_again_when_it_grows(time, counts):
    for count in counts:
        assert time.run(HOUR, rules=full_disks(range(count))) == [("warning", "rule/full/many")]
    assert max(len(each.members) for each in time.state.alerts.values()) <= members.LARGEST


def test_a_group_that_keeps_growing_is_reported_every_ten_minutes(time):
    for count in range(21, 141):
        time.run(30, rules=full_disks(range(count)))
    assert len(time.messages) == 1 + HOUR // lifecycle.UPDATE_SECONDS


def test_changing_numbers_are_no_news(time):
    for percent in range(90, 95):
        time.run(HOUR, [found("node-01", "/", f"is {percent}% full, {percent / 7:.1f} GB used")])
    assert len(time.messages) == 1


def test_causes_past_the_limit_are_one_alert(time, monkeypatch):
    monkeypatch.setattr(lifecycle, "ALERTS", 2)
    disks = [found("node-01", f"disk sd{letter}") for letter in "abcde"]
    assert len(time.run(HOUR, disks[:4])) == 3
    assert time.run(HOUR, disks) == [("warning", lifecycle.OVERFLOW)]
    assert "New: node-01: disk sde" in time.messages[-1].body


def test_the_state_of_the_last_release_is_read():
    alert = {
        "level": "warning", "title": "t", "since": 1.0, "sent": "warning", "cleared": 0.0,
        "flapping": False,
    }  # fmt: skip
    stored = {
        "schema": 1, "sequence": 7, "alerts": {"node-01/memory": alert}, "incidents": {},
        "away": {}, "operations": [], "events": {}, "rules": {}, "reported": 1.0,
    }  # fmt: skip
    state = codec.load(State, json.dumps(stored).encode())
    assert state.sequence == 7
    assert state.alerts["node-01/memory"].firing


@dataclass(frozen=True)
class Faults:
    """What is broken. node-06 leads compute HA, and never fails."""

    down: frozenset = frozenset()
    osds: frozenset = frozenset()
    held: frozenset = frozenset()
    guests: frozenset = frozenset()
    memory: dict = field(default_factory=dict)
    percent: int = 10

    def changed(self, chance):
        """Nothing changes on a host that is down, since nobody could see it."""
        toggled = chance.choice(HOSTS[:-1])
        host = chance.choice([each for each in HOSTS if each not in {toggled, *self.down}])
        level = chance.choice([Level.OK, Level.WARNING, Level.CRITICAL])
        changes = {
            "down": self.down ^ {toggled},
            "osds": self.osds ^ {2 * HOSTS.index(host) + chance.randrange(2)},
            "held": self.held ^ {host},
            "guests": self.guests ^ frozenset(chance.sample(range(50), 12)),
            "memory": self.memory | {host: level},
            "percent": chance.choice([10, 86, 91, 96]),
        }
        return replace(self, **dict(chance.sample(sorted(changes.items()), 2)))

    def visible(self):
        """Each cause: a part of its alert's id, a text in its message, and what sets it apart."""
        up = [host for host in HOSTS if host not in self.down]
        stages = {85: "% full", 90: "% full", 95: "critical Ceph"}
        return {
            *(("", f"Proof: {host} responds on no network", 0) for host in self.down),
            *((f"osd-down-{HOSTS[n // 2]}", "OSD", n) for n in self.osds if HOSTS[n // 2] in up),
            *(("computeha", f"{host}: it is held", 0) for host in self.held if host in up),
            *(("rule/full", "is above 90", vm) for vm in self.guests),
            *(
                ("Ceph-full", text, limit)
                for limit, text in stages.items()
                if self.percent >= limit
            ),
            *(
                (f"{host}/memory", text, level)
                for host in up
                for level, text in ((Level.WARNING, "memory"), (Level.CRITICAL, "critical"))
                if level <= self.memory.get(host, Level.OK)
            ),
        }

    def last(self, time, seconds):
        lines = [found(host, "host", level=Level.CRITICAL) for host in self.down]
        lines += [found(host, "memory", level=level) for host, level in self.memory.items()]
        lines += ceph(self.percent, self.osds) + [HA_CHECK] * bool(self.held | self.down)
        lines.sort(key=lambda line: -line.finding.level)
        ha = attention(**dict.fromkeys(self.held | self.down, "warning"))
        before = len(time.messages)
        time.run(seconds, lines, down=self.down, ha=ha, rules=full_disks(self.guests))
        return [each for each in time.messages[before:] if each.level != "resolved"]


@pytest.mark.parametrize("seed", range(5))
def test_each_new_or_worse_cause_leads_to_a_message(seed):
    chance, time, faults = random.Random(seed), Timeline(ZONES, cycle=120), Faults()
    for _ in range(30):
        # What an absent host has hidden was reported before it left, or is due when it returns.
        known = faults.visible() | replace(faults, down=frozenset()).visible()
        sent = []
        for _ in range(chance.randrange(3)):  # short interludes
            sent += faults.changed(chance).last(time, chance.choice([120, 240, 600]))
        faults = faults.changed(chance)
        sent += faults.last(time, 2400)
        for part, text, which in faults.visible() - known:
            texts = [f"{m.level} {m.title} {m.body}" for m in sent if part in m.alert]
            if part.startswith(("osd", "computeha")):  # may be a symptom of exhausted memory
                texts += [m.body for m in sent if m.alert.endswith("/memory")]
            assert any(text in each for each in texts), (part, text, which)
        assert faults.last(time, 1200) == [], "a steady state sends nothing"
