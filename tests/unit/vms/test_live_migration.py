"""The outcome of a live migration that Nova reports as failed."""

from types import SimpleNamespace as Some

import pytest
from keystoneauth1.exceptions import ConnectFailure

from bob.errors import DeadlinePassed, Permanent
from bob.vms import actions
from bob.vms.session import Session


def vm(host, status="ACTIVE"):
    return Some(id="1", name="web", compute_host=host, status=status, task_state=None, fault=None)


def record(status, target="n3"):
    return Some(id=2, status=status, dest_compute=target)


class Nova:
    """Shows each of `states`, a VM and its migration, until that migration has been read."""

    def __init__(self, *states, earlier="completed"):
        self.states, self.warnings, self.requested = list(states), [], False
        self.earlier = Some(id=1, status=earlier, dest_compute="n2")

    def post(self, path, json):
        self.requested = True
        return Some(status_code=202, headers={"x-openstack-request-id": "req-1"})

    def get(self, path):
        return Some(json=dict)

    def get_server(self, server):
        return self.states[0][0]

    def migrations(self, **query):
        if not self.requested:
            return [self.earlier]
        last = self.states.pop(0)[1] if len(self.states) > 1 else self.states[0][1]
        if isinstance(last, Exception):
            raise last
        return [last, self.earlier] if last else [self.earlier]

    def migrate(self):
        session = Session(Some(compute=self), None, lambda _: None, self.warnings.append)
        return actions.live_migrate(session, vm("n2"), "n3")


def test_a_plain_migration_does_not_wait_for_its_record():
    nova = Nova((vm("n3"), AssertionError()))
    assert (nova.migrate().compute_host, nova.warnings) == ("n3", [])


@pytest.mark.parametrize(
    "interrupted",
    [
        (vm("n3", "ERROR"), record("error")),  # the target's nova-compute failed
        (vm("n2"), record("running")),  # the source's restarted
        (vm("n2"), ConnectFailure()),
    ],
)
def test_a_migration_that_its_target_finishes_succeeds(interrupted):
    nova = Nova(interrupted, (vm("n3"), record("completed")))
    assert nova.migrate() == vm("n3")
    assert nova.warnings == [
        "the live migration of web was interrupted, and its target finished it"
    ]


@pytest.mark.parametrize(
    ("server", "migration", "message"),
    [
        (vm("n2"), record("failed"), "was rolled back"),
        (vm("n2"), record("cancelled"), "was rolled back"),
        (vm("n2"), record("error", target=None), "was rolled back"),
        (vm("n2"), record("completed"), "was rolled back"),
        (vm("n3", "ERROR"), record("completed"), "is in the state ERROR"),
    ],
)
def test_other_outcomes_fail(server, migration, message):
    with pytest.raises(Permanent, match=message):
        Nova((server, migration)).migrate()


@pytest.mark.parametrize("earlier", ["completed", "error"])
def test_an_earlier_migration_is_not_taken_for_a_refused_one(earlier, monkeypatch):
    monkeypatch.setattr(actions, "OUTCOME_SECONDS", 0)
    with pytest.raises(Permanent, match="was rolled back"):
        Nova((vm("n2"), None), earlier=earlier).migrate()


def test_a_target_that_stays_down_leaves_the_outcome_open(monkeypatch):
    monkeypatch.setattr(actions, "OUTCOME_SECONDS", 0)
    with pytest.raises(DeadlinePassed, match="outcome of the interrupted live migration of web"):
        Nova((vm("n3", "ERROR"), record("error"))).migrate()
