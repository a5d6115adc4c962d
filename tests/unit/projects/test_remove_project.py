"""What `bob project rm` does to the project's requests."""

from types import SimpleNamespace

from bob.projects import approvals
from bob.projects.operations import remove_project
from tests.fakes.fake_consul import FakeConsul
from tests.fakes.fake_consul_state import ConsulState
from tests.fakes.sim_clock import SimClock


def test_only_its_pending_requests_are_refused_also_after_an_interruption(monkeypatch):
    consul = FakeConsul(ConsulState(SimClock()))
    for ident, project in (("1", "gone"), ("2", "gone"), ("3", "other")):
        approvals.add(
            consul, approvals.QuotaRequest(ident, project, "", "dev", 0, {"cores": 2}, "")
        )
        if ident == "1":
            approvals.decide(consul, ident, approvals.GRANTED, "admin")
    monkeypatch.setattr(remove_project, "Api", lambda _: SimpleNamespace(ask=lambda *_, **__: {}))
    step, context = remove_project.Purge(), SimpleNamespace(consul=consul, target="gone")

    assert step.probe(context) != remove_project.DONE
    step.apply(context, None)

    assert step.probe(context) == remove_project.DONE
    assert [(each.state, each.comment) for each in approvals.read_all(consul)] == [
        ("granted", ""),
        ("refused", "The project was deleted."),
        ("pending", ""),
    ]
