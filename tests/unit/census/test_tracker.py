import pytest

from bob.census import vms
from bob.errors import Temporary
from tests.fakes.fleet import OpenStack


def test_all_pages_are_read_once_and_then_only_changes():
    nova, tracker = OpenStack(["n1"], 450, 0), vms.Tracker()
    first = tracker.read(nova)
    assert [each.name for each in first.ordered] == [f"vm{n}" for n in range(450)]
    nova.calls.clear()
    assert tracker.read(nova) is first
    nova.changed = [nova.servers[0] | {"status": "SHUTOFF"}]
    assert tracker.read(nova).ordered[0].state == "stopped"
    assert nova.calls.total() == 2


def test_a_list_that_is_silently_empty_deletes_no_vm(monkeypatch):
    monkeypatch.setattr(vms, "RELIST_SECONDS_PER_VM", 0)
    nova, tracker = OpenStack(["n1"], 2, 0), vms.Tracker()
    tracker.read(nova)
    nova.servers = []
    with pytest.raises(Temporary):
        tracker.read(nova, changed=True)
