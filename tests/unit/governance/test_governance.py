"""The leader's queues: retries, findings and the removal of uploads."""

import json
from unittest.mock import Mock

import pytest

from bob import keys
from bob.actions.staging import Upload, read_all
from bob.alerts.progress import Outcome
from bob.approvals import notices
from bob.daemon import codec
from bob.governance import checks, mail, scheduling
from tests.fakes.fake_consul import FakeConsul
from tests.fakes.fake_consul_state import ConsulState
from tests.fakes.sim_clock import SimClock


@pytest.fixture
def consul():
    return FakeConsul(ConsulState(SimClock()))


def test_a_notice_is_repeated_only_where_it_failed_and_is_reported_meanwhile(consul, monkeypatch):
    send = Mock(side_effect=[{"": Outcome(each)} for each in ("", "timed out", "")])
    monkeypatch.setattr(mail.targets, "send_to", send)
    monkeypatch.setattr(mail.endpoint, "public_host", lambda _: "vip")
    for name in ("LAST_RETRY", "REPORT_AFTER"):
        monkeypatch.setattr(scheduling, name, 0)
    consul.kv.put(keys.ALERT_TARGETS_KEY, json.dumps({"a": "https://a", "b": "https://b"}))
    notices.queue(
        consul.txn(), notices.Notice(title="x\nBcc: y", body="", page="/", role="project-admin")
    ).commit()
    scheduler, reported = scheduling.Scheduler("notices", "prod", {"mgmt": consul}, None), []
    for _ in range(3):
        scheduler.step(consul.kv.keys(keys.DUE_NOTICES), lambda: True)
        reported.append(len(consul.kv.keys(keys.HEALTH_REPORTS)))
    assert [each.args[0] for each in send.call_args_list] == ["https://a", "https://b", "https://b"]
    assert (reported, send.call_args.args[3].title) == ([1, 0, 0], "x Bcc: y")


def test_only_abandoned_uploads_are_deleted(consul):
    for name, hours, complete in (
        ("new", 0, True),
        ("old", 2, True),
        ("requested", 99, True),
        ("slow", 2, False),
        ("torn", 25, False),
    ):
        consul.kv.put(
            keys.DUE_UPLOADS + name, codec.dump(Upload(name, "", 1, "p", -hours * 3600, complete))
        )
    consul.kv.put(f"{keys.TICKET_WORK}1", '{"upload": "requested"}')
    checks.sweep_uploads(consul, Mock(), 0)
    assert [each.id for each in read_all(consul)] == ["new", "requested", "slow"]
