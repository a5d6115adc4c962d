"""When a quorum may be made anew, and of whom."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from pydantic import SecretStr

from bob.clients.api import raft_configuration
from bob.clients.ssh import Fleet
from bob.errors import BobError, GuardRefused, Permanent, PreflightRefused, ScopeHeld, Temporary
from bob.operations.file_store import FileStore, alone
from bob.operations.record import State
from bob.operations.step import Need
from bob.upkeep.recover import run
from bob.upkeep.recover import survey as recover_survey
from bob.upkeep.recover.context import RecoverContext
from bob.upkeep.recover.steps import Survivors
from bob.upkeep.recover.survey import QUORUM_LOSS, Raft, Survey, judge
from inventory import NetworkName
from tests.unit.members.server_views import cluster, quorum

THREE = ("n1", "n2", "n3")
ALL = frozenset({"consul-mgmt", "nomad"})
NOBODY: Any = SimpleNamespace()  # is told nothing


def survey(*there: str, led: str = "", **held: frozenset[str]) -> Survey:
    """`there` hold every raft; `led` is the unit that has a leader."""
    rafts = tuple(Raft(unit, THREE, unit == led) for unit in sorted(ALL))
    return Survey(rafts, dict.fromkeys(there, ALL) | held)


def test_who_is_left_and_who_is_lost() -> None:
    found = survey("n1", "n4")  # n4 was a server long ago
    assert (found.survivors, found.lost) == (("n1",), ("n2", "n3"))
    assert [raft.unit for raft in found.broken] == ["consul-mgmt", "nomad"]


def test_a_server_without_all_of_its_data_is_lost() -> None:
    found = survey("n1", n2=frozenset({"nomad"}))
    assert (found.survivors, found.lost) == (("n1",), ("n2", "n3"))


def test_only_what_is_broken_counts() -> None:
    found = survey("n1", led="consul-mgmt", n2=frozenset({"consul-mgmt"}))
    assert [raft.unit for raft in found.broken] == ["nomad"]
    assert found.lost == ("n2", "n3")


@pytest.mark.parametrize(
    ("found", "error", "words"),
    [
        (survey(), PreflightRefused, "none of the servers"),
        (survey("n4"), PreflightRefused, "none of the servers"),
        (survey("n1", "n2"), PreflightRefused, "this majority elects a leader of consul-mgmt"),
        (survey("n1"), GuardRefused, "only n1 would remain as servers"),
    ],
)
def test_what_is_refused(found: Survey, error: type[BobError], words: str) -> None:
    with pytest.raises(error, match=words) as caught:
        judge(found, ())
    assert caught.value.cure


def test_it_is_accepted_by_its_name() -> None:
    judge(survey("n1"), [QUORUM_LOSS])
    with pytest.raises(PreflightRefused):
        judge(survey("n1", "n2"), [QUORUM_LOSS])


def test_lost_servers_count_one_by_one_although_the_survivors_do_not_know_their_names(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(recover_survey, "ELECTION_SECONDS", 0.0)
    servers = [
        {"ID": f"id-{n}", "Node": f"n{n}" if n > 3 else "(unknown)", "Voter": True, "Leader": False}
        | {"Address": f"10.101.0.{10 + n}:8300"}
        for n in range(1, 6)
    ]
    operator = SimpleNamespace(raft=lambda stale: raft_configuration({"Servers": servers}))
    client: Any = SimpleNamespace(operator=operator, leader=lambda: "")
    held = SimpleNamespace(stdout=" ".join(ALL))
    hosts: Any = [SimpleNamespace(name=n, run=lambda *_, **__: held) for n in ("n4", "n5")]
    found = recover_survey.look(cluster(), Fleet(hosts), {NetworkName.MGMT: client}, client)
    judge(found, [QUORUM_LOSS])
    assert (found.survivors, found.lost) == (("n4", "n5"), THREE)


def api(*voters: str, led: bool) -> Any:
    """The API of a raft."""
    operator = SimpleNamespace(raft=lambda stale=False: quorum(voters).raft)
    return SimpleNamespace(operator=operator, leader=lambda: "10.0.0.3:8300" if led else "")


@pytest.mark.parametrize(
    ("nomad", "need"),
    [
        (api("n3", led=True), Need.DONE),
        (api(*THREE, led=False), Need.NEEDED),
        (api(*THREE, led=True), Need.IMPOSSIBLE),  # the lost ones are back
    ],
)
def test_only_a_raft_without_a_leader_is_made_anew(nomad: Any, need: Need) -> None:
    rafts = {"consul-mgmt": api("n3", led=need is not Need.IMPOSSIBLE), "nomad": nomad}
    context: Any = SimpleNamespace(
        units=tuple(rafts), survivors=("n3",), client=rafts.get, cluster=cluster()
    )
    assert Survivors().probe(context).need is need


def test_servers_are_asked_before_hundreds_of_clients() -> None:
    nodes = [SimpleNamespace(name=f"n{n}", server=n > 300) for n in range(1, 304)]
    token: Any = SimpleNamespace(nomad_management=SecretStr("token"))
    known: Any = SimpleNamespace(
        nodes=nodes, secrets=lambda: token, nomad_url=lambda node: node.name, nomad_ca_file=None
    )
    context = RecoverContext(known, cluster(), Fleet([]), FileStore(Path("ops")))
    asked = context.nomad.http.addresses
    assert (len(asked), asked[:3]) == (303, ("n301", "n302", "n303"))


@pytest.mark.parametrize("led", [True, False])
def test_a_recovery_that_changed_nothing_is_judged_anew(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, led: bool
) -> None:
    """The first run is cut off at once; before the second one the lost servers may be back."""
    ran: list[str] = []

    def cut_off(script: str) -> None:
        ran.append(script)
        raise Permanent("cut off")

    n3: Any = SimpleNamespace(name="n3", run=cut_off, close=lambda: None)
    known: Any = SimpleNamespace(folder=tmp_path)
    observer: Any = SimpleNamespace(started=lambda *_: None)
    found = iter([survey("n3"), Survey((), {})])
    rafts = [api(*THREE, led=False)]
    monkeypatch.setattr(run, "inventory_of", lambda _: cluster())
    monkeypatch.setattr(run, "make_fleet", lambda *_: Fleet([n3]))
    monkeypatch.setattr(run, "look", lambda *_: next(found))
    monkeypatch.setattr(RecoverContext, "networks", {})
    monkeypatch.setattr(RecoverContext, "nomad", None)
    monkeypatch.setattr(RecoverContext, "client", lambda *_: rafts[-1])
    with pytest.raises(Permanent, match="cut off"):
        run.recover(known, observer, [QUORUM_LOSS], lambda _: None)
    rafts.append(api(*THREE, led=led))
    assert run.recover(known, observer, (), lambda _: None) is None
    assert FileStore(tmp_path / "ops").active("servers") is None
    assert "rm -f" in ran[-1]  # a list of peers that was not read yet
    assert "--now" in ran[-1]


def begun(folder: Path, silent: tuple[str, ...], monkeypatch: pytest.MonkeyPatch) -> RecoverContext:
    """A recovery of n4 and n5, which have their new list of peers and no leader."""

    def host(name: str) -> Any:
        def run(script: str) -> None:
            if name in silent:
                raise Temporary(f"{name} does not answer")

        return SimpleNamespace(name=name, run=run)

    monkeypatch.setattr(RecoverContext, "client", lambda *_: api("n4", "n5", led=False))
    known: Any = SimpleNamespace(folder=folder)
    fleet = Fleet([host("n4"), host("n5")])
    context = RecoverContext(known, cluster(), fleet, FileStore(folder / "ops"))
    voters = tuple(Raft(unit, (*THREE, "n4", "n5"), led=False) for unit in sorted(ALL))
    found = Survey(voters, dict.fromkeys(("n4", "n5"), ALL))
    run._recorded(context.store, context, found, [QUORUM_LOSS])
    return context


@pytest.mark.parametrize(("silent", "anew"), [((), False), (("n5",), True), (("n4", "n5"), False)])
def test_a_survivor_that_is_lost_meanwhile_does_not_block_the_others(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, silent: tuple[str, ...], anew: bool
) -> None:
    context = begun(tmp_path, silent, monkeypatch)
    taken = run._taken_up(context, NOBODY)
    assert (taken is None) is anew
    assert (context.store.active("servers") is None) is anew


def test_what_was_about_to_be_taken_back_is(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    context = begun(tmp_path, (), monkeypatch)
    operation, version = context.store.read(context.store.active("servers") or "")
    context.store.write(operation.with_state(State.ABORTING), version)
    assert run._taken_up(context, NOBODY) is None
    assert context.store.read(operation.id)[0].state is State.ABORTED


def test_two_recoveries_at_once_are_refused(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(run, "inventory_of", lambda _: cluster())
    known: Any = SimpleNamespace(folder=tmp_path)
    with alone(tmp_path, "c1"), pytest.raises(ScopeHeld):
        run.recover(known, NOBODY, (), lambda _: None)
