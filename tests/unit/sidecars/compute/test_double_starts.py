from contextlib import nullcontext
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from sidecars.compute import double_starts


def moves(*texts):
    """Migration records, oldest first, each like "live-migration n1 n2 error"."""
    fields = "migration_type", "source_compute", "dest_compute", "status"
    return [
        SimpleNamespace(id=n, **dict(zip(fields, [*text.split(), None], strict=False)))
        for n, text in enumerate(texts)
    ]


@pytest.mark.parametrize(
    ("texts", "hosts"),
    [
        ([], []),
        (["live-migration n2 n1 completed"], []),
        (["live-migration n1 n2 running"], ["n2"]),
        (["live-migration n1 n2 error"], ["n2"]),
        (["live-migration n1 n2 completed"], ["n2"]),
        (["live-migration n1 n2 failed"], []),
        (["live-migration n1 n2 error", "evacuation n1 n3 failed"], ["n3", "n2"]),
        (["live-migration n1 n2 completed", "evacuation n2 n1 done"], []),
        (["resize n1 n1 confirmed"], []),
    ],
)
def test_the_hosts_that_a_vm_of_n1_may_have_reached(texts, hosts):
    assert [each.dest_compute for each in double_starts.departures(moves(*texts), "n1")] == hosts


def manager(answer, up=True, fenced=False, move="live-migration n1 n2 error"):
    class Manager:
        host, started, compute_rpcapi = "n1", False, Mock()

        def _power_on(self, *args):
            self.started = True

        _resume_guests_state = _reboot_instance = _power_on

    Manager.compute_rpcapi.router.client().prepare().call.side_effect = [answer]
    peers = double_starts.Peers(lambda *_: moves(move), lambda *_: up, lambda *_: fenced)
    double_starts.guard_starts(Manager, peers, LookupError)
    return Manager()


@pytest.mark.parametrize(
    ("answer", "up", "resumed"),
    [(False, True, True), (True, True, False), (TimeoutError, True, False), (False, False, False)],
)
def test_a_vm_is_resumed_only_if_its_target_denies_running_it(answer, up, resumed):
    (found := manager(answer, up))._resume_guests_state(Mock(), Mock(), "network")
    assert found.started == resumed


@pytest.mark.parametrize("start", ["_power_on", "_reboot_instance"])
@pytest.mark.parametrize(
    ("answer", "state", "refusal"),
    [
        (False, {}, ""),
        (True, {}, "it is running on n2"),
        (True, {"move": "evacuation n1 n2 failed"}, "it is running on n2"),
        (TimeoutError, {}, "it may be running on n2"),
        (None, {"up": False}, "it may be running on n2"),
        (None, {"up": False, "fenced": True}, ""),
        (None, {"up": False, "move": "evacuation n1 n2 failed"}, ""),
    ],
)
def test_a_requested_start(start, answer, state, refusal):
    found = manager(answer, **state)
    with pytest.raises(LookupError, match=refusal) if refusal else nullcontext():
        getattr(found, start)(Mock(), Mock())
    assert found.started == (not refusal)
