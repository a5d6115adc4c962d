"""The test VM of `bob deploy cloud`, while the hosts are still starting."""

import pytest

from bob.cloud import room
from bob.commands import _cloud
from bob.vms import first_use, launch
from tests.unit.cloud.conftest import HOST


@pytest.fixture
def trial(cloud, monkeypatch):
    """Run the test VM on n1 and a new n2, and return the hosts that Nova had at its launch."""
    del cloud.hosts["n2"]
    hosts, start = [], launch.start
    monkeypatch.setattr(first_use, "REGISTER_PAUSE", 0.01)
    monkeypatch.setattr(first_use, "_nodes_of", lambda *_: {"n1", "n2"})
    monkeypatch.setattr(first_use, "image_by_host", lambda *_: None)
    monkeypatch.setattr(first_use.defaults, "lift_quota", lambda *_, **__: None)
    monkeypatch.setattr(launch, "start", lambda *given: hosts.extend(cloud.hosts) or start(*given))

    def run():
        first_use.try_one(_cloud.load_context(None), lambda: cloud.login, print)
        return hosts

    return run


@pytest.mark.parametrize("old", ["up", "down"])
def test_it_waits_for_a_new_host_while_the_old_one_restarts(cloud, trial, monkeypatch, old):
    look, polls = room.look, []

    def starting(client):
        polls.append(found := look(client))
        cloud.hosts["n1"]["state"] = old
        if len(polls) == 4:
            cloud.hosts["n2"] = dict(HOST)
        return found

    monkeypatch.setattr(room, "look", starting)
    assert trial() == ["n1", "n2"]


def test_a_host_that_never_registers_does_not_fail_the_deployment(trial, monkeypatch):
    monkeypatch.setattr(first_use, "STRAGGLER_SECONDS", 0.05)
    assert trial() == ["n1"]
