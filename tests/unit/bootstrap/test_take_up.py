"""Which operation a run of `bob init` takes up, and when a changed inventory is refused."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest

from bob.bootstrap import existing, run
from bob.bootstrap.existing import Existing
from bob.bootstrap.run import INVENTORY_CHANGE, _in_known_order, _remember, brought, take_up
from bob.bootstrap.steps import STEPS
from bob.errors import GuardRefused, ScopeHeld
from bob.operations.engine import Observer
from bob.operations.file_store import FileStore
from bob.operations.record import Operation, State, StepState
from bob.provision.host.packages import Offer
from inventory import Cluster


def make_cluster(zone: str = "a") -> Cluster:
    return Cluster.model_validate(
        {
            "cluster": "c1",
            "networks": {"mgmt": {"cidr": "10.1.0.0/24"}},
            "nodes": [
                {"name": f"n{i}", "zone": zone, "addresses": {"mgmt": f"10.1.0.{i}"}}
                for i in (1, 2, 3)
            ],
        }
    )


@pytest.fixture
def store(tmp_path: Path) -> FileStore:
    return FileStore(tmp_path)


def came_to(store: FileStore, operation: Operation, step: str, *, done: bool = False) -> None:
    """The run before got as far as applying this step, or did everything."""
    _, version = store.read(operation.id)
    running = operation.with_state(State.RUNNING)
    changed = running.step(step).model_copy(update={"state": StepState.RUNNING})
    running = running.with_step(changed)
    version = store.write(running, version)
    if done:
        store.write(running.with_state(State.DONE), version)


def test_the_first_run_records_every_step(store: FileStore) -> None:
    operation = take_up(store, make_cluster(), ())
    assert [step.name for step in operation.steps] == [step.name for step in STEPS]
    assert operation.state is State.PENDING
    assert store.active(run.SCOPE) == operation.id
    assert operation.inventory == make_cluster().digest()


def test_an_operation_of_another_version_gets_the_steps_of_this_one(store: FileStore) -> None:
    operation = take_up(store, make_cluster(), ())
    came_to(store, operation, "claim")
    _, version = store.read(operation.id)
    older = store.read(operation.id)[0]
    kept = tuple(step for step in older.steps if step.name != "packages")
    store.write(older.model_copy(update={"steps": kept}), version)
    again = take_up(store, make_cluster(), ())
    assert [step.name for step in again.steps] == [step.name for step in STEPS]
    assert again.step("claim").state is StepState.RUNNING


def test_the_next_run_goes_on_with_it(store: FileStore) -> None:
    first = take_up(store, make_cluster(), ())
    came_to(store, first, "binaries")
    second = take_up(store, make_cluster(), ())
    assert second.id == first.id
    assert second.step("binaries").state is StepState.RUNNING


class Crash(BaseException):
    """The process dies."""


def test_a_run_that_died_as_it_ended_does_not_stop_the_next_one(
    store: FileStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    def dies(*_: object) -> None:
        raise Crash

    first = take_up(store, make_cluster(), ())
    with monkeypatch.context() as patch:
        patch.setattr(store, "_put_active", dies)
        with pytest.raises(Crash):
            came_to(store, first, "record", done=True)
    assert store.read(first.id)[0].state is State.DONE
    assert take_up(store, make_cluster(), ()).id != first.id


def test_until_a_host_is_changed_the_inventory_may_change(store: FileStore) -> None:
    first = take_up(store, make_cluster(), ())
    came_to(store, first, "preflight")
    second = take_up(store, make_cluster("b"), ())
    assert second.id == first.id
    assert second.inventory == make_cluster("b").digest()


@pytest.mark.parametrize("done", [False, True], ids=["unfinished", "finished"])
def test_after_that_the_change_has_to_be_accepted_and_is_recorded(
    store: FileStore, done: bool
) -> None:
    first = take_up(store, make_cluster(), ())
    came_to(store, first, "claim", done=done)
    with pytest.raises(GuardRefused, match=f"c1 has changed since operation {first.id}") as refusal:
        take_up(store, make_cluster("b"), ("something-else",))
    assert f"--accept {INVENTORY_CHANGE}" in refusal.value.cure
    accepted = take_up(store, make_cluster("b"), (INVENTORY_CHANGE,))
    assert (accepted.id == first.id) is not done
    assert store.read(accepted.id)[0].accepted == (INVENTORY_CHANGE,)
    again = take_up(store, make_cluster("b"), ())
    assert again.id == accepted.id
    assert again.accepted == (INVENTORY_CHANGE,)


def test_a_refused_run_does_not_take_the_guard_away(store: FileStore) -> None:
    came_to(store, take_up(store, make_cluster(), ()), "claim", done=True)
    came_to(store, take_up(store, make_cluster(), ()), "preflight")
    with pytest.raises(GuardRefused):
        take_up(store, make_cluster("b"), ())


@pytest.mark.parametrize("reached", ["preflight", "claim"])
def test_after_a_run_that_failed_only_a_cluster_that_did_not_change_is_worked_on(
    store: FileStore, monkeypatch: pytest.MonkeyPatch, reached: str
) -> None:
    made = take_up(store, make_cluster(), ())
    came_to(store, made, "claim", done=True)
    failed = take_up(store, make_cluster(), ())
    came_to(store, failed, reached)

    def look(*servers: str) -> Operation | None:
        found = Existing(make_cluster(), frozenset(servers), ())
        monkeypatch.setattr(existing, "look", lambda *_: found)
        return run._looked_after(store, make_cluster())

    left_alone = look("n1", "n2", "n4")
    assert left_alone and left_alone.id == made.id
    assert look("n1", "n2", "n3") is None
    assert take_up(store, make_cluster(), ()).id == failed.id


def test_a_machine_that_knows_a_cluster_from_a_backup_does_not_undo_what_its_robot_has_changed(
    store: FileStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    found = Existing(make_cluster(), frozenset({"n1", "n2", "n4"}), ())
    monkeypatch.setattr(existing, "look", lambda *_: found)
    with pytest.raises(GuardRefused, match="its servers are n1, n2, n4") as refusal:
        run._looked_after(store, make_cluster())
    assert "bob plan" in refusal.value.cure


def test_what_agents_had_before_a_restore_that_broke_off_does_not_outlive_an_init(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("BOB_STATE", str(tmp_path))
    before = tmp_path / "clusters/c1/before-restore.json"
    before.parent.mkdir(parents=True)
    before.touch()
    engine, observer = SimpleNamespace(run=lambda *_: None), cast("Observer", None)
    monkeypatch.setattr(run, "Engine", lambda *_: engine)
    run.init(make_cluster(), (), observer)
    assert not before.exists()


def test_one_init_of_a_cluster_at_a_time(tmp_path: Path) -> None:
    with (
        run.alone(tmp_path, "c1"),
        pytest.raises(ScopeHeld, match=r"another bob init, .* is running for c1") as held,
        run.alone(tmp_path, "c1"),
    ):
        pass
    assert held.value.exit_code == 5
    with run.alone(tmp_path, "c1"):
        pass


def test_packages_are_told_once_for_hosts_that_lack_the_same() -> None:
    lacks = {"n1": ("curl", "docker.io"), "n2": ("curl", "docker.io"), "n3": ("curl",)}
    reports = {name: SimpleNamespace(lacks=each) for name, each in lacks.items()}
    offers = {name: Offer(each, ("deb.debian.org",), 9_000_000) for name, each in lacks.items()}
    assert list(brought(reports, offers)) == [  # type: ignore[arg-type]
        "n1, n2: Bob will install curl, docker.io with dependencies, 9 MB from deb.debian.org",
        "n3: Bob will install curl with dependencies, 9 MB from deb.debian.org",
    ]


def test_a_run_that_broke_off_is_continued_in_the_order_of_then(tmp_path: Path) -> None:
    """The order settles who becomes a server; nobody means anything by changing it."""
    cluster = make_cluster()
    _remember(cluster, tmp_path)
    turned = cluster.model_copy(update={"nodes": cluster.nodes[::-1]})
    assert _in_known_order(turned, tmp_path) == cluster
