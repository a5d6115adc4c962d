import time
from itertools import count
from types import SimpleNamespace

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


def test_a_large_cloud_is_listed_again_page_by_page_while_changes_keep_coming(monkeypatch):
    monkeypatch.setattr(vms, "RELIST_SECONDS_PER_VM", 0)
    nova, tracker = OpenStack(["n1"], 2000, 0), vms.Tracker()
    tracker.read(nova)
    nova.servers[-1] |= {"name": "renamed"}
    nova.changed = [nova.servers[0] | {"status": "SHUTOFF"}]
    nova.calls.clear()
    found = tracker.read(nova, changed=True)
    assert (found.ordered[0].state, nova.calls.total()) == ("stopped", 2)
    for _ in range(10):
        found = tracker.read(nova)
    assert (found.ordered[0].name, len(found.ordered)) == ("renamed", 2000)


def test_a_change_is_read_once_more_for_the_floating_ip_that_follows(monkeypatch):
    monkeypatch.setattr(vms, "REPEAT_SECONDS", 0)
    nova, tracker, asked, clock = OpenStack(["n1"], 2, 0), vms.Tracker(), [], count(1000, 100)
    monkeypatch.setattr(vms, "time", SimpleNamespace(**vars(time) | {"time": clock.__next__}))
    tracker.read(nova)
    ask = nova.ask
    nova.ask = lambda *call, query: asked.append(query["changes-since"]) or ask(*call, query=query)
    nova.changed = [nova.servers[0] | {"status": "SHUTOFF"}]
    for _ in range(3):
        tracker.read(nova)
    assert asked[0] == asked[1] < asked[2]
