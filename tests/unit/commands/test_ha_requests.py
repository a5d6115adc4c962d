"""`bob ha fence`, `unfence`, `pause`, `resume`: refusals, what is written, and looking on."""

from __future__ import annotations

import json
import time
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from bob import keys
from bob.__main__ import run
from bob.commands import _ha_fencing
from bob.commands import _ha_requests as _ha_requests
from bob.daemon.codec import load
from computeha.config import Patience
from computeha.evacuation.facts import Progress
from computeha.leader.decide import decide
from computeha.leader.evacuator import NO_LOGIN
from computeha.leader.situation import Asked
from computeha.leader.store import is_done, reason
from computeha.model import Phase, Record, Stage
from tests.unit.commands.ha_world import WELL, HaWorld, record


@pytest.fixture(autouse=True)
def ann(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_ha_requests, "_who", lambda: "ann@desk")
    monkeypatch.setattr(_ha_fencing, "LONGEST", 60.0)  # a leader that errs must not hang a test


def asked(ha: HaWorld, host: str = "n4") -> Asked | None:
    entry = ha.kv.get(keys.HA_ASKED + host)
    return load(Asked, entry.value) if entry else None


def manual(stage: Stage) -> Record:
    return record(stage=stage, manual=True, reason="ann@desk wants it")


def evacuates(ha: HaWorld) -> None:
    ha.evacuates(Progress("n4", 2, said="3 VMs are still to start elsewhere", boot_id="100-a"))
    ha.decides(manual(Stage.EVACUATING))


def test_a_host_is_fenced_and_looked_at(ha: HaWorld, capsys: pytest.CaptureFixture[str]) -> None:
    ha.later(
        lambda: ha.decides(manual(Stage.FENCING)),
        lambda: evacuates(ha),
        lambda: ha.decides(manual(Stage.FENCED)),
    )
    assert run(["ha", "fence", "n4", "--yes"]) == 0
    assert asked(ha) == Asked(fence=True, by="ann@desk")
    out, err = capsys.readouterr()
    assert out == "n4 is fenced. To return it to service: bob ha unfence n4.\n"
    assert err.splitlines() == [
        "n4: in service",
        "n4: fencing: ann@desk wants it",
        "n4: evacuating: 3 VMs are still to start elsewhere",
    ]


def test_a_person_vouches_for_a_dead_host(ha: HaWorld) -> None:
    ha.later(lambda: ha.decides(manual(Stage.FENCED)))
    assert run(["ha", "fence", "n4", "--dead", "--yes"]) == 0
    assert asked(ha) == Asked(fence=True, by="ann@desk", dead=True)


def decides_for_real(ha: HaWorld, **known: Any) -> None:
    """The leader's own judgement, with the request that stands in the KV until it is done."""
    case, request = ha.situations["n4"], asked(ha)
    if request and is_done(request, case.record):
        ha.kv.delete(keys.HA_ASKED + "n4")
    case = replace(case, asked=asked(ha), **known)
    found = decide(case, now=100.0, at=1.7e9, epoch=5, patience=Patience())
    phase = Phase.OPEN if found.stage in (Stage.UNFENCING, Stage.IN_SERVICE) else Phase.FENCED
    ha.decides(found, WELL, phase=phase, number=found.number)


def test_the_leader_does_what_is_wished(ha: HaWorld) -> None:
    ha.later(
        lambda: decides_for_real(ha),
        lambda: decides_for_real(ha, proof="the host has confirmed that it killed them"),
        lambda: decides_for_real(ha, evacuated=True),
    )
    assert run(["ha", "fence", "n4", "--yes"]) == 0
    assert ha.situations["n4"].record.reason == "requested by ann@desk"
    ha.later(lambda: decides_for_real(ha), lambda: decides_for_real(ha, evacuated=True))
    assert run(["ha", "unfence", "n4", "--yes"]) == 0
    assert ha.situations["n4"].record.stage is Stage.IN_SERVICE


def test_fencing_asks_first(ha: HaWorld) -> None:
    assert run(["ha", "fence", "n4"]) == 2  # no terminal
    assert asked(ha) is None


def test_a_request_may_be_left_to_the_leader(
    ha: HaWorld, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(["ha", "fence", "n4", "--yes", "--detach"]) == 8
    assert asked(ha) == Asked(fence=True, by="ann@desk")
    assert "bob ha explain n4" in capsys.readouterr().err


def test_who_leaves_leaves_the_wish(ha: HaWorld) -> None:
    def leaves() -> None:
        raise KeyboardInterrupt

    ha.later(leaves)
    assert run(["ha", "fence", "n4", "--yes"]) == 8
    assert asked(ha) is not None


def test_time_to_look_on_ends(ha: HaWorld, capsys: pytest.CaptureFixture[str]) -> None:
    ha.resign()
    assert run(["ha", "fence", "n4", "--yes", "--timeout", "0"]) == 7
    assert "there is no leader" in capsys.readouterr().err


@pytest.mark.parametrize("verb", ["fence", "unfence"])
def test_an_unknown_host_is_wrong_usage(
    ha: HaWorld, verb: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(["ha", verb, "n9", "--yes"]) == 2
    assert "n9 is not a compute host of c1" in capsys.readouterr().err


def test_who_only_observes_fences_nobody(ha: HaWorld) -> None:
    ha.settle({"mode": "observe"})
    assert run(["ha", "fence", "n4", "--yes"]) == 3
    assert asked(ha) is None


def without_login(ha: HaWorld) -> None:
    ha.missing = (NO_LOGIN,)
    ha.report()


def in_a_storm(ha: HaWorld) -> None:
    ha.decides(record("n3"))


def as_the_last(ha: HaWorld) -> None:
    for host in ("n1", "n2", "n3"):
        ha.kv.put(f"bob/nodes/{host}", '{"role": "server", "zone": "a", "state": "maintenance"}')


@pytest.mark.parametrize("when", [without_login, in_a_storm, as_the_last])
def test_vms_are_not_killed_when_they_can_start_nowhere(
    ha: HaWorld, when: Callable[[HaWorld], None]
) -> None:
    when(ha)
    assert run(["ha", "fence", "n4", "--yes"]) == 6
    assert asked(ha) is None
    words = ["ha", "fence", "n4", "--yes", "--detach", "--accept", "vms-stay-down"]
    assert run(words) == 8
    assert asked(ha) == Asked(fence=True, by="ann@desk (accepted: vms-stay-down)")


def test_a_pause_that_names_nova_takes_no_place_away(ha: HaWorld) -> None:
    assert run(["ha", "pause", "--why", "Nova upgrade"]) == 0
    ha.missing = ("paused by ann@desk: Nova upgrade",)
    ha.report()
    assert run(["ha", "fence", "n4", "--yes", "--detach"]) == 8


@pytest.mark.parametrize("other", [Stage.FENCING, Stage.FENCED])
def test_a_host_that_a_person_had_fenced_is_no_storm(ha: HaWorld, other: Stage) -> None:
    ha.decides(record("n3", other, manual=True))
    assert run(["ha", "fence", "n4", "--yes", "--detach"]) == 8


@pytest.mark.parametrize("other", [Stage.FENCING, Stage.EVACUATING, Stage.FENCED])
def test_a_host_that_was_lost_long_ago_is_no_storm(ha: HaWorld, other: Stage) -> None:
    ha.decides(record("n3", other, at=time.time() - 600))
    assert run(["ha", "fence", "n4", "--yes", "--detach"]) == 8


def test_what_is_fenced_for_a_person_stays_so(
    ha: HaWorld, capsys: pytest.CaptureFixture[str]
) -> None:
    ha.decides(manual(Stage.FENCED))
    assert run(["ha", "fence", "n4", "-o", "json"]) == 0
    found = json.loads(capsys.readouterr().out)
    assert (found["schema"], found["changed"]) == ("bob/ha-wish/1", False)
    assert asked(ha) is None


def test_a_storm_opens_a_host_again(ha: HaWorld, capsys: pytest.CaptureFixture[str]) -> None:
    ha.later(
        lambda: ha.decides(manual(Stage.FENCING)),
        lambda: ha.decides(
            record(stage=Stage.UNFENCING, number=3, reason="the host is healthy again")
        ),
    )
    assert run(["ha", "fence", "n4", "--yes"]) == 1
    assert "n4: it was unfenced again: the host is healthy again" in capsys.readouterr().err


def test_a_host_is_opened_and_looked_at(ha: HaWorld) -> None:
    ha.decides(manual(Stage.FENCED))
    ha.later(
        lambda: ha.decides(record(stage=Stage.UNFENCING, number=3), WELL),
        lambda: ha.decides(record(stage=Stage.IN_SERVICE, number=3), WELL),
    )
    assert run(["ha", "unfence", "n4", "--yes"]) == 0
    assert asked(ha) == Asked(fence=False, by="ann@desk")


def test_a_host_that_falls_again_is_told(ha: HaWorld, capsys: pytest.CaptureFixture[str]) -> None:
    ha.decides(manual(Stage.FENCED))
    ha.later(
        lambda: ha.decides(record(stage=Stage.UNFENCING, number=3), WELL),
        lambda: ha.decides(record(stage=Stage.FENCING, number=4)),
    )
    assert run(["ha", "unfence", "n4", "--yes"]) == 1
    assert "n4: it has failed again: storage: the host says" in capsys.readouterr().err


@pytest.mark.parametrize("stage", [Stage.FENCING, Stage.EVACUATING])
def test_nobody_opens_a_host_whose_vms_move(ha: HaWorld, stage: Stage) -> None:
    ha.decides(record(stage=stage))
    assert run(["ha", "unfence", "n4", "--yes"]) == 6
    assert asked(ha) is None


def test_a_request_that_was_not_taken_up_is_taken_back(ha: HaWorld) -> None:
    assert run(["ha", "unfence", "n4"]) == 0
    assert run(["ha", "fence", "n4", "--yes", "--detach"]) == 8
    assert run(["ha", "unfence", "n4"]) == 0
    assert asked(ha) is None


def test_pause_and_resume(ha: HaWorld, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["ha", "resume"]) == 0
    assert "was not paused; nothing to do" in capsys.readouterr().out
    assert run(["ha", "pause", "--why", "new switches"]) == 0
    entry = ha.kv.get(keys.HA_PAUSE_KEY)
    assert entry is not None
    assert reason(entry.value) == "paused by ann@desk: new switches"
    assert run(["ha", "resume", "-o", "json"]) == 0
    assert json.loads(capsys.readouterr().out.partition("\n")[2])["changed"] is True
    assert ha.kv.get(keys.HA_PAUSE_KEY) is None
