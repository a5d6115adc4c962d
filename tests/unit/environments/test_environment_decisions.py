"""Expiry and scaling."""

from dataclasses import replace

import pytest

from bob.alerts import scaling
from bob.alerts.model import Alert
from bob.alerts.rules import Rule, evaluate
from bob.environments import decide, record, workstation
from bob.environments.duties.environments import DUTY, RETRY_SECONDS
from bob.errors import UsageError
from tests.fakes.fake_consul import FakeConsul
from tests.fakes.fake_consul_state import ConsulState
from tests.fakes.sim_clock import SimClock
from tests.unit.commands import operator_world


def env(**fields):
    empty = {"images": (), "server": {}, "flavor": {}, "public_key": ""}
    return record.Environment(**{"name": "t", "id": "1", "expires": 100, **empty, **fields})


def view(known, now):
    return replace(operator_world.view(), now=now, environments={"t": known.model_dump_json()})


@pytest.mark.parametrize(
    ("known", "now", "kinds"),
    [
        (env(), 99, []),
        (env(wanted=2), 100, ["remove-env"]),
        (env(removing=True), 0, ["remove-env"]),
        (env(wanted=0), 0, ["scale-env"]),
    ],
)
def test_the_duty(known, now, kinds):
    assert [each.request.kind for each in DUTY.decide(view(known, now), 0, {})] == kinds


def test_a_failed_removal_is_repeated_after_a_pause():
    memory, expired = {}, view(env(), 100)

    assert [len(DUTY.decide(expired, at, memory)) for at in (0, 9, RETRY_SECONDS)] == [1, 0, 1]


def test_a_damaged_record_removes_nothing():
    (action,) = DUTY.decide(replace(view(env(), 100), environments={"t": b"{"}), 0, {})

    assert "damaged" in action.text


def test_an_environment_cannot_be_extended_once_its_removal_has_begun():
    consul = FakeConsul(ConsulState(SimClock()))
    workstation.store(consul, env(removing=True))

    with pytest.raises(UsageError, match="being removed"):
        workstation.extend(consul, env(), 60)


def test_only_surplus_vms_and_those_without_data_are_deleted():
    rows = (
        ("a", "1", "ACTIVE", 1), ("b", "1", "BUILD", None), ("c", "2", "ERROR", None),
        ("d", "3", "ERROR", 1), ("e", "5", "ACTIVE", 1), ("f", "", "ACTIVE", 1),
    )  # fmt: skip
    servers = [
        {
            "id": name,
            "created": name,
            "metadata": {decide.NUMBER: number},
            "status": status,
            "OS-SRV-USG:launched_at": ran,
        }
        for name, number, status, ran in reversed(rows)
    ]

    missing, surplus = decide.differences(servers, 4)

    assert (missing, [each["id"] for each in surplus]) == ([2, 4], ["b", "c", "e"])


@pytest.mark.parametrize(
    ("known", "by", "bound", "wanted"),
    [
        (env(count=2), 1, 5, 3),
        (env(count=4), 3, 5, 5),
        (env(count=9), 1, 5, None),
        (env(count=3), -5, 2, 2),
        (env(count=1), -1, 2, None),
        (env(count=2, scaled=50), 1, 5, None),
        (env(count=2, wanted=3), 1, 5, None),
    ],
)
def test_a_rule_keeps_its_bound_and_cooldown(known, by, bound, wanted):
    assert decide.scaled(known, by, bound, 60, 99) == wanted


@pytest.mark.parametrize(
    ("values", "now", "steps"),
    [([90], 59, []), ([90], 60, [1]), ([5], 60, [-1]), ([5, 90], 60, [1]), ([], 999, [])],
)
def test_which_rule_scales(values, now, steps):
    common = {"metric": "vm.cpu_percent", "for": "1m"}
    rules = [
        Rule(name="up", above=80, scale={"env": "t", "by": 1, "max": 5}, **common),
        Rule(name="down", below=10, scale={"env": "t", "by": -1, "min": 1}, **common),
    ]
    series = [{"tags": {"vm": str(each)}, "values": [[0, each]]} for each in values]
    results = {rule.name: evaluate(rule, series) for rule in rules}
    alerts = {c.id: Alert(c.level, "", 0) for each in results.values() for c in each.causes}

    assert [each.by for each in scaling.due(rules, results, alerts, now).values()] == steps


def test_a_rule_without_a_bound_is_refused():
    with pytest.raises(ValueError, match="with `max`"):
        Rule(name="up", metric="a.b", above=1, scale={"env": "t", "by": 1, "min": 1})
