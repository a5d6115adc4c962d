"""`bob ha explain`: who speaks, what follows, what is waited for, and what a person can do."""

from __future__ import annotations

import json
import re
from dataclasses import replace
from typing import Any

import pytest
from rich.console import Console

from bob import console, keys
from bob.__main__ import run
from bob.clients.http import Unreachable
from bob.commands import _ha_explain
from bob.commands._ha_explain import LISTEN_SECONDS, Voices, draw_chain, listen
from bob.daemon.codec import dump
from bob.waiting import Clock
from computeha.evacuation.facts import Progress, Try
from computeha.fencing import NOT_ASKED
from computeha.model import Member, Own, Phase, Record, Sighting, Stage
from tests.fakes.fake_consul import FakeConsul, Line
from tests.fakes.fake_consul_state import ConsulState
from tests.fakes.sim_clock import SimClock
from tests.unit.commands.ha_world import (
    CUT,
    HOSTS,
    NETWORKS,
    SERVERS,
    HaWorld,
    fence_order,
    lease,
    record,
)


@pytest.fixture(autouse=True)
def at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_ha_explain, "LISTEN_SECONDS", 0.0)


class Pools:
    """The datacenter of each network, with one clock."""

    def __init__(self) -> None:
        self.clock = SimClock()
        self.states = {name.value: ConsulState(self.clock) for name in NETWORKS}

    def consuls(self) -> dict[str, FakeConsul]:
        return {name: FakeConsul(state) for name, state in self.states.items()}

    def renews(self, network: str, host: str = "n4", seq: int = 1) -> None:
        FakeConsul(self.states[network]).kv.put(keys.HA_LEASES + host, dump(lease(host, seq=seq)))
        self.clock.later(1.0, lambda: self.renews(network, host, seq + 1))

    def observes(self, name: str, seq: int = 1, *, goes_on: bool = True) -> None:
        sighting = Sighting(name, seq, {}, {"mgmt": {"n4": Member.ALIVE}})
        FakeConsul(self.states["mgmt"]).kv.put(keys.HA_SIGHTINGS + name, dump(sighting))
        if goes_on:
            self.clock.later(2.0, lambda: self.observes(name, seq + 1))

    def listen(self, consuls: dict[str, FakeConsul] | None = None) -> Voices:
        clock = Clock(self.clock.now, self.clock.advance)
        return listen(consuls or self.consuls(), "n4", LISTEN_SECONDS, clock)


def test_names_of_hosts_are_not_cut(
    ha: HaWorld, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(["ha", "explain", "n4", "-o", "json"]) == 0
    found = json.loads(re.sub(r'"n(\d)"', r'"compute-rack-12-unit-\1"', capsys.readouterr().out))
    monkeypatch.setattr(console, "out", Console(width=80, soft_wrap=True))
    draw_chain(found)
    assert "…" not in capsys.readouterr().out


@pytest.mark.parametrize("network", ["mgmt", "tenant"])
def test_who_speaks_is_heard_on_whatever_network(network: str) -> None:
    pools = Pools()
    pools.renews(network)
    for name in SERVERS:
        pools.observes(name)
    heard = pools.listen()
    assert (heard.renews, heard.spoke) == (True, frozenset(SERVERS))
    assert pools.clock.now() < 2.5  # nobody waits for the end


def test_the_last_words_of_the_dead_are_known_as_such() -> None:
    pools = Pools()
    FakeConsul(pools.states["mgmt"]).kv.put(keys.HA_LEASES + "n4", dump(lease("n4")))
    pools.observes("n1")
    pools.observes("n2", goes_on=False)
    heard = pools.listen()
    assert heard.lease == lease("n4")
    assert (heard.renews, heard.spoke) == (False, frozenset({"n1"}))
    assert pools.clock.now() >= 3.5


def test_a_network_without_an_answer_is_asked_once_and_makes_nobody_silent() -> None:
    pools, asked = Pools(), list[float]()

    class Dead(Line):
        def call(self, action: Any) -> Any:
            asked.append(pools.clock.now())
            pools.clock.advance(5.0)
            raise Unreachable("no answer", sent=False)

    pools.renews("mgmt")
    pools.observes("n1")
    consuls = pools.consuls()
    consuls["storage"] = FakeConsul(pools.states["storage"], line=Dead(pools.states["storage"]))
    heard = pools.listen(consuls)
    assert heard.mute == {"storage": "no answer"}
    assert (heard.renews, heard.spoke) == (True, frozenset({"n1"}))
    assert asked == [0.0]


def explained(ha: HaWorld, capsys: pytest.CaptureFixture[str], host: str = "n4") -> dict[str, Any]:
    assert run(["ha", "explain", host, "-o", "json"]) == 0
    found: dict[str, Any] = json.loads(capsys.readouterr().out)
    assert found["schema"] == "bob/ha-host/1"
    return found


def test_the_chain_of_a_host_that_is_fenced(
    ha: HaWorld, capsys: pytest.CaptureFixture[str]
) -> None:
    ha.decides(record(held="there is no proof yet that its VMs are dead"), phase=Phase.FENCING)
    ha.orders(fence_order())
    found = explained(ha, capsys)
    assert found["stage"] == "fencing"
    assert found["verdict"]["networks"] == {"mgmt": "up", "storage": "down", "tenant": "up"}
    assert (found["verdict"]["action"], found["verdict"]["why"]) == ("fence", CUT.why)
    assert found["order"] == {
        "number": 2, "epoch": 5, "reason": CUT.why, "wish": "fence",
        "stands_on": ["mgmt", "storage", "tenant"], "obeyed": False,
    }  # fmt: skip
    assert found["waits_for"] == "there is no proof yet that its VMs are dead"
    assert len(found["proofs"]) == 3
    assert [event["stage"] for event in found["events"]] == ["fencing"]
    assert "check storage of n4: the NIC, the cable, the switch port" in found["you_can"]
    assert found["you_can"][-1].endswith("bob ha fence n4 --dead")


@pytest.mark.parametrize(
    ("fault", "armed", "ways"),
    [("", True, 3), ("it is mute", False, 2), (NOT_ASKED, False, 2), ("", False, 2)],
)
def test_only_what_could_be_a_proof_is_named(
    ha: HaWorld, fault: str, armed: bool, ways: int, capsys: pytest.CaptureFixture[str]
) -> None:
    ha.faults["n4"] = fault
    ha.decides(record(), armed=armed)
    ha.kv.put(keys.HA_LEASES + "n4", dump(lease("n4", armed=armed)))
    proofs = explained(ha, capsys)["proofs"]
    assert len(proofs) == ways
    assert proofs[1].endswith(f"but: {fault}") is bool(fault)


@pytest.mark.parametrize(("certain", "seconds"), [(True, "1"), (False, "4")])
def test_how_long_a_loss_has_to_last(
    ha: HaWorld, certain: bool, seconds: str, capsys: pytest.CaptureFixture[str]
) -> None:
    ha.settle({"confirm": 4})
    ha.decides(Record("n4"), replace(CUT, certain=certain))
    assert explained(ha, capsys)["waits_for"] == f"the failure must persist for {seconds} s"
    assert run(["ha", "explain", "n4"]) == 0
    said = " ".join(capsys.readouterr().out.split())
    limits = "unless more than 1 or 50 % of all hosts are lost at once"
    assert f"if this persists for {seconds} s, {limits}" in said


def test_what_became_of_its_vms(ha: HaWorld, capsys: pytest.CaptureFixture[str]) -> None:
    proof = "the host has killed them and says so"
    ha.decides(record(stage=Stage.EVACUATING, proof=proof), phase=Phase.FENCED, number=2)
    ha.evacuates(
        Progress(
            "n4",
            2,
            {"a": Try(1, 0)},
            {"b": "db-2: its disk is local"},
            said="1 has to start",
            boot_id="100-a",
        )
    )
    found = explained(ha, capsys)
    assert found["proof"] == proof
    assert found["vms"] == {
        "asked": 1, "moving": [], "left": ["db-2: its disk is local"], "said": "1 has to start",
    }  # fmt: skip
    assert found["waits_for"] == "1 has to start"
    ha.decides(record(stage=Stage.FENCED, number=3))  # what was done for an older order is over
    assert explained(ha, capsys)["vms"]["said"] == ""
    # Nor does it matter any more what was missing when a host was opened.
    ha.decides(record(stage=Stage.IN_SERVICE, number=3))
    ha.evacuates(Progress("n4", 3, said="no login is stored", boot_id="100-a", done=True))
    assert explained(ha, capsys)["vms"]["said"] == ""


def test_the_chain_as_text(ha: HaWorld, capsys: pytest.CaptureFixture[str]) -> None:
    fenced = record(at=1.7e9, held="failed 3 times", stage=Stage.FENCED, fences=(1.0, 2.0, 3.0))
    ha.decides(fenced, phase=Phase.FENCED)
    ha.kv.put(keys.HA_LEASES + "n4", dump(lease("n4", links={"storage": Own.CUT})))
    assert run(["ha", "explain", "n4"]) == 0
    said = capsys.readouterr().out
    assert "n4: fenced since 2023-11-14 22:13:20" in said
    assert "NETWORK n1 n2 n3 n4 ITSELF VERDICT" in " ".join(said.split())
    assert "n4 sends no heartbeat. Last state: open, 12 VMs, watchdog armed" in said
    assert "  up down up -> fence: storage: the host says that its NIC has no link" in said
    assert "bob ha unfence n4" in said


def test_an_observer_that_is_cut_off_itself_has_no_say(
    ha: HaWorld, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    own = {"mgmt": Own.WELL, "storage": Own.CUT}
    seen = {network: {"n4": Member.FAILED} for network in own}
    sightings = {
        "n1": Sighting("n1", 2, own, seen),
        "n2": Sighting("n2", 2, own, seen),
        "n3": Sighting("n3", 2, dict.fromkeys(NETWORKS, Own.WELL), {}),
    }
    spoke = frozenset({"n1", "n3"})
    heard = Voices(lease("n4", links={"mgmt": Own.SILENT}), {}, sightings, {}, spoke, renews=True)
    monkeypatch.setattr(_ha_explain, "listen", lambda *_: heard)
    assert run(["ha", "explain", "n4"]) == 0
    rows = [re.split("  +", line.strip()) for line in capsys.readouterr().out.splitlines()[3:6]]
    assert rows == [
        ["mgmt", "failed", "no heartbeat", "not a member", "silent", "up"],
        ["storage", "has no link", "no heartbeat", "not a member", "no heartbeat", "up"],
        ["tenant", "cannot tell", "no heartbeat", "not a member", "no heartbeat", "up"],
    ]


def test_somebody_who_is_no_compute_host(ha: HaWorld, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["ha", "explain", "n9"]) == 2
    said = capsys.readouterr().err
    assert "n9 is not a compute host of c1" in said
    assert f"Available: {', '.join(HOSTS)}" in said


def test_without_a_leader_it_is_waited_for(ha: HaWorld, capsys: pytest.CaptureFixture[str]) -> None:
    ha.decides(Record("n4"))
    ha.resign()
    found = explained(ha, capsys)
    assert found["waits_for"] == "a leader"
    assert "check the servers: bob status" in found["you_can"]
