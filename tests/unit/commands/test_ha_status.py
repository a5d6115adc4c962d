"""`bob ha status`, `matrix` and `history`: what is told of hosts, and when it ends with 9."""

from __future__ import annotations

import json
from dataclasses import replace
from typing import Any

import pytest
import yaml
from rich.console import Console

from bob import console, keys
from bob.__main__ import run
from bob.commands._ha_status import draw_overview
from computeha.config import matrix
from computeha.fencing import NOT_ASKED
from computeha.model import Isolation, Record, Stage
from tests.unit.commands.ha_world import CUT, WELL, HaWorld, cluster, record

AT = 1.7e9


def document(capsys: pytest.CaptureFixture[str]) -> dict[str, Any]:
    found: dict[str, Any] = json.loads(capsys.readouterr().out)
    return found


def test_a_cluster_that_is_well(ha: HaWorld, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["ha", "status", "-o", "json"]) == 0
    found = document(capsys)
    assert found["schema"] == "bob/ha/1"
    assert (found["leader"], found["paused"], found["complaints"]) == ("n2", None, [])
    assert [host["host"] for host in found["hosts"]] == ["n1", "n2", "n3", "n4"]
    assert found["hosts"][3] == {
        "host": "n4", "stage": "in service", "since": None,
        "networks": {"mgmt": "up", "storage": "up", "tenant": "up"}, "action": "none",
        "phase": "open", "vms": 12, "watchdog": True, "softdog": False,
        "isolation": "fence", "bmc": "own", "away": False, "complaint": "", "notes": [],
    }  # fmt: skip


@pytest.mark.parametrize(
    ("breaks", "told"),
    [
        (lambda ha: ha.decides(record(held="there is no proof yet that its VMs are dead")),
         f"n4: {CUT.why}; there is no proof yet that its VMs are dead"),
        (lambda ha: ha.decides(Record("n4", held="2 of 4 hosts are down (with n3): fencing is "
            "suspended")),
         "n4: 2 of 4 hosts are down (with n3): fencing is suspended"),
        (lambda ha: ha.decides(Record("n4")), f"n4: {CUT.why}"),
        (lambda ha: ha.loses("n4"),
         ("n4: its computeha has never sent a heartbeat. Is the host on? See journalctl -u "
         "computeha there")),
        (lambda ha: ha.resign(), "no leader: failed hosts are not evacuated until one is elected"),
        (lambda ha: ha.kv.put(keys.HA_PAUSE_KEY, '{"who": "ann", "why": "switches"}'),
         "paused by ann: switches. To resume: bob ha resume"),
        (lambda ha: ha.kv.put(keys.HA_HOSTS + "n4", "{"), "n4: its record cannot be read"),
    ],
)  # fmt: skip
def test_what_needs_attention(
    ha: HaWorld, breaks: Any, told: str, capsys: pytest.CaptureFixture[str]
) -> None:
    breaks(ha)
    assert run(["ha", "status", "-o", "json"]) == 9
    out, err = capsys.readouterr()
    assert json.loads(out)["complaints"] == [told]
    assert f"compute HA of c1 is degraded: {told}" in err


@pytest.mark.parametrize(
    ("watchdog", "isolation", "bmc", "well"),
    [
        (True, Isolation.FENCE, "", True),
        (True, Isolation.FENCE, "it does not answer", True),
        (False, Isolation.FENCE, "", True),
        (True, Isolation.KEEP, "", True),
        (False, Isolation.FENCE, NOT_ASKED, True),
        (False, Isolation.FENCE, "it does not answer", False),
        (True, Isolation.KEEP, "it does not answer", False),
    ],
)
def test_one_proof_has_to_be_possible(
    ha: HaWorld, watchdog: bool, isolation: Isolation, bmc: str, well: bool,
    capsys: pytest.CaptureFixture[str],
) -> None:  # fmt: skip
    ha.faults["n4"] = bmc
    ha.decides(Record("n4"), WELL, armed=watchdog, isolation=isolation)
    assert run(["ha", "status", "-o", "json"]) == (0 if well else 9)
    assert (document(capsys)["hosts"][3]["complaint"] == "") is well


def test_a_bmc_that_was_not_asked_yet_is_neither_proven_nor_a_fault(
    ha: HaWorld, capsys: pytest.CaptureFixture[str]
) -> None:
    ha.faults["n4"] = NOT_ASKED
    ha.report()
    assert run(["ha", "status"]) == 0
    said = capsys.readouterr().out.splitlines()
    assert said[-1].startswith("n4") and said[-1].endswith("not queried")


def test_what_the_leader_misses_is_told(ha: HaWorld, capsys: pytest.CaptureFixture[str]) -> None:
    ha.missing = ("the moon is down",)
    ha.report()
    assert run(["ha", "status"]) == 9
    assert "• the moon is down" in capsys.readouterr().out


def test_a_host_in_maintenance_needs_nobody(ha: HaWorld) -> None:
    ha.kv.put("bob/nodes/n4", '{"role": "client", "zone": "a", "state": "maintenance"}')
    ha.decides(Record("n4"), replace(CUT, action=WELL.action))
    assert run(["ha", "status"]) == 0


def test_status_as_text(ha: HaWorld, capsys: pytest.CaptureFixture[str]) -> None:
    ha.decides(record())
    assert run(["ha", "status"]) == 9
    said = capsys.readouterr().out.splitlines()
    assert said[:2] == ["Compute HA of c1: degraded", "Leader: n2"]
    assert said[2].split() == [
        "HOST", "MGMT", "STORAGE", "TENANT", "STAGE", "VMS", "WATCHDOG", "BMC"
    ]  # fmt: skip
    assert said[3].split()[1:] == ["up", "up", "up", "in", "service", "12", "armed", "proven"]
    assert "softdog" in said[4]
    assert said[6].split()[:5] == ["n4", "up", "down", "up", "fencing"]


def test_the_name_of_a_host_is_not_cut(
    ha: HaWorld, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(["ha", "status", "-o", "json"]) == 0
    found = document(capsys)
    found["hosts"][3]["host"] = "compute-hall-3-rack-12-unit-07"
    monkeypatch.setattr(console, "out", Console(width=80, soft_wrap=True))
    draw_overview(found)
    assert "…" not in capsys.readouterr().out


def test_without_the_section_the_cure_is_told(
    ha: HaWorld, capsys: pytest.CaptureFixture[str]
) -> None:
    ha.settle(None)
    for words in (["status"], ["explain", "n4"], ["fence", "n4"], ["matrix"], ["pause"]):
        assert run(["ha", *words]) == 2
        said = capsys.readouterr().err
        assert "compute HA is not enabled" in said
        assert "compute_ha: {}" in said


def test_the_matrix_is_what_an_inventory_takes(
    ha: HaWorld, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(["ha", "matrix"]) == 0
    section = yaml.safe_load(capsys.readouterr().out)["compute_ha"]
    default = cluster(section).compute_ha
    assert default is not None
    names = ("mgmt", "storage", "tenant")
    assert matrix(names, default.matrix) == matrix(names, {})
    ha.settle({"matrix": section["matrix"] | {"down up up": "fence"}})
    assert run(["ha", "matrix", "-o", "json"]) == 0
    found = document(capsys)
    assert found["matrix"]["down up up"] == "fence"
    assert (found["default"], len(found["matrix"])) == (False, 8)


def test_history(ha: HaWorld, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["ha", "history"]) == 0
    assert "No action has been taken yet." in capsys.readouterr().out
    proof = "the host has confirmed that it killed them"
    ha.decides(record("n3", at=AT - 50))
    ha.decides(record(at=AT))
    ha.decides(record(stage=Stage.EVACUATING, proof=proof, at=AT + 1.5))
    assert run(["ha", "history", "n4", "-o", "json"]) == 0
    assert [(e["at"], e["stage"], e["why"]) for e in document(capsys)["events"]] == [
        (AT, "fencing", CUT.why), (AT + 1.5, "evacuating", proof),
    ]  # fmt: skip
    assert run(["ha", "history", "--limit", "2"]) == 0
    said = capsys.readouterr().out
    assert (
        "2023-11-14 22:13:21 UTC  n4: evacuating: the host has confirmed that it killed them"
        in said
    )
    assert "n3" not in said
