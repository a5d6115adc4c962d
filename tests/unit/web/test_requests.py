"""Requests from the member's click to the robot's run."""

import json
import threading
from contextlib import suppress
from itertools import count
from unittest.mock import Mock

import pytest

from bob import keys
from bob.approvals import rules, store
from bob.approvals.rules import RequestKind, Rule
from bob.errors import ScopeHeld, Temporary, UsageError
from bob.governance import running
from bob.identity import extension
from bob.metering import budgets
from bob.operations.record import ConsulStore, State
from bob.projects import approvals
from tests.fakes.fleet import furnish


def require(fleet, kind, by, scope="cloud"):
    rules.store(fleet.consul, Rule(RequestKind(kind), scope, "", rules.parse_approvers(by)))


def operations(fleet):
    return ConsulStore(fleet.consul).list()


def finish(fleet):
    for each in (records := ConsulStore(fleet.consul)).unfinished():
        records.write(each.model_copy(update={"state": State.DONE}), records.read(each.id)[1])


@pytest.fixture
def advance(fleet, monkeypatch):
    monkeypatch.setattr(extension, "issue", Mock())

    def step(ident):
        running.advance(fleet.consul, ident, fleet.view, Mock())
        return store.read(fleet.consul, ident)

    return step


def test_approvers_decide_in_order_and_never_their_own(fleet, having, advance):
    require(fleet, "launch", "project-admin, department-admin")
    asker, lead, head = (
        having("project-admin"),
        having("project-admin.2"),
        having("department-admin"),
    )
    ident = asker.act("launch", name="new", cores=2, user_data="#!/bin/sh s3cr3t")["request"]
    assert "own request" in asker.act("approve", 400, request=ident)["error"]
    assert "awaits the role project-admin" in head.act("approve", 400, request=ident)["error"]
    lead.act("withdraw", 400, request=ident)
    lead.act("approve", request=ident)
    lead.act("approve", 400, request=ident)
    asker.act("comment", request=ident, comment="<b>urgent")
    assert (advance(ident).state, operations(fleet)) == ("pending", [])
    assert "&lt;b&gt;urgent" in head.ask("GET", f"/requests/{ident}").text
    assert [e.key for e in fleet.consul.kv.list("") if b"s3cr3t" in e.value] == [
        keys.TICKET_WORK + ident
    ]

    head.act("approve", request=ident)
    given = fleet.consul.kv.get(keys.ACTION_INPUTS + advance(ident).task).json()
    assert (given["arguments"]["size"][0], given["member"]["user"]) == (
        2,
        "id-of-alpha.project-admin",
    )
    finish(fleet)
    assert advance(ident).state == "done"
    assert fleet.consul.kv.keys(keys.SECRETS) == fleet.consul.kv.keys(keys.DUE_TICKETS) == ()
    told = [each.json()["role"] for each in fleet.consul.kv.list(keys.DUE_NOTICES)]
    assert told == ["project-admin", "department-admin", "department-admin", None]


def test_it_runs_once_wherever_the_leader_dies(fleet, alpha, admin, advance, monkeypatch):
    class Died(BaseException):
        pass

    def call(*given):
        nonlocal left
        found = real(*given)
        if threading.current_thread() is threading.main_thread() and (left := left - 1) == 0:
            raise Died
        return found

    require(fleet, "launch", "admin")
    real, left = fleet.consul.line.call, -1
    monkeypatch.setattr(fleet.consul.line, "call", call)
    for number in count(1):
        admin.act("approve", request=(ident := alpha.act("launch", name=f"new{number}")["request"]))
        left = number
        with suppress(Died):
            advance(ident)
        survived, left = left > 0, -1
        for _ in range(3):
            finish(fleet)
            ticket = advance(ident)
        assert (ticket.state, len(operations(fleet))) == ("done", number)
        if survived:
            break
    assert number > 10


def test_it_waits_for_a_lock_or_an_outage_but_not_for_a_user_who_left(
    fleet, alpha, admin, advance, vm
):
    require(fleet, "delete", "admin")
    admin.act("approve", request=(ident := alpha.act("vms-delete", vms=vm["id"])["request"]))
    alpha.act("vm-stop", vm=vm["id"])
    with pytest.raises(ScopeHeld):
        advance(ident)
    finish(fleet)
    extension.issue.side_effect = Temporary("no directory"), UsageError("the user is disabled")
    with pytest.raises(Temporary):
        advance(ident)
    assert advance(ident).events[-1].text == "the user is disabled"
    assert len(operations(fleet)) == 1


def test_the_most_specific_rule_applies_to_every_way_of_making_a_vm(fleet, alpha, admin):
    own = furnish(fleet, alpha, 0)
    require(fleet, "launch", "admin")
    require(fleet, "launch", "project-admin", f"project/{own['project']}")
    backup = {"target": "nas", "subject": own["vm"], "backup": own["backup"]}
    for action, fields in (
        ("vm-clone", {"vm": own["vm"]}),
        ("import-vm", {"upload": own["upload"]}),
        ("restore", backup),
    ):
        assert alpha.act(action, name="new", **fields)["approvers"] == ["project-admin"]
    assert not operations(fleet)
    assert admin.act("launch")["operation"]
    assert (
        fleet.consul.kv.get(f"{keys.RESTRICTIONS}launch").value.decode()
        == f"@ or project_id:{own['project']}"
    )


def test_a_rule_that_openstack_would_not_enforce_is_refused(admin):
    assert "bob upgrade" in admin.act("set-approval", 400, kind="launch")["cure"]
    assert "kind" in admin.act("set-approval", 400, kind="reboot")["error"]


def test_a_quota_request_of_the_last_release_is_read_and_decided(fleet, admin, vm):
    old = {
        "id": "01J00000000000000000000000", "project": vm["tenant_id"], "project_name": "alpha",
        "user": "dev1", "at": 1.5, "quota": {"cores": 4}, "reason": "builds", "state": "pending",
        "decided_by": "", "decided_at": 0.0, "comment": "",
    }  # fmt: skip
    granted = old | {
        "id": "01H" + old["id"][3:],
        "state": "granted",
        "decided_by": "op",
        "decided_at": 2.0,
    }
    for each in (old, granted):
        fleet.consul.kv.put(keys.QUOTA_REQUESTS + each["id"], json.dumps(each))
    assert [*map(vars, approvals.read_all(fleet.consul))] == [granted, old]
    admin.act("refuse", request=old["id"], comment="no")
    assert [(e.state, e.comment) for e in approvals.read_all(fleet.consul)] == [
        ("granted", ""),
        ("refused", "no"),
    ]


def test_a_budget_warns_once_at_each_level_and_blocks_only_new_resources(fleet, alpha, vm):
    def spend(spent, amount=100):
        new = budgets.Budget(
            name="alpha", amount=amount, currency="EUR", since="2026-01", spent=spent
        )
        budgets.change(fleet.consul, vm["tenant_id"], lambda _: new)
        return len(fleet.consul.kv.keys(keys.DUE_NOTICES))

    assert [spend(each) for each in (79, 80, 81, 99, 100, 101)] == [0, 1, 1, 2, 3, 3]
    assert "101.00 of its budget" in alpha.act("launch", 409)["error"]
    assert alpha.act("vm-start", vm=vm["id"])["operation"]
    spend(101, 500)
    assert fleet.consul.kv.get(f"{keys.RESTRICTIONS}budget").value == b"!"
    assert alpha.act("launch")["operation"]
