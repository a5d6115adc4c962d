"""A backup that was made during an operation brings it back: whoever restores it has to know."""

from __future__ import annotations

import io
from pathlib import Path
from typing import BinaryIO

import pytest

from bob.errors import GuardRefused
from bob.operations.kind import refuse_guarded
from bob.operations.record import ConsulStore, Operation, State
from bob.state.operator_context import Context
from bob.upkeep.backup import content
from bob.upkeep.backup.run import guards
from tests.fakes.fake_consul import FakeConsul
from tests.fakes.fake_consul_state import ConsulState
from tests.fakes.sim_clock import SimClock
from tests.unit.members.server_views import cluster


def test_what_is_under_way_before_or_after_the_snapshots_is_told(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """One of them ends meanwhile, another begins: both may be in the snapshot."""
    monkeypatch.setenv("BOB_STATE", str(tmp_path))
    consul = FakeConsul(ConsulState(SimClock()))
    store = ConsulStore(consul)
    first = Operation(id="01A", kind="remove-node", target="n4", scopes=("node/n4",))
    version = store.create(first)

    class Raft:
        def save_snapshot(self, sink: BinaryIO) -> None:
            store.write(first.with_state(State.RUNNING).with_state(State.DONE), version)
            store.create(Operation(id="01B", kind="scale", target="web", scopes=("service/web",)))

    monkeypatch.setattr(Context, "management", lambda *_: consul)
    monkeypatch.setattr(content, "rafts", lambda _: {"consul-mgmt.snap": Raft()})
    archive = io.BytesIO()
    content.pack(Context.of(cluster(), ("n1",)), archive)
    under_way = content.operations(archive, "b")
    assert under_way == {"01A": "remove-node n4", "01B": "scale web"}
    with pytest.raises(GuardRefused, match="during remove-node n4, scale web") as refused:
        refuse_guarded(guards(cluster(), cluster(), "now", under_way), ["data-loss"])
    assert "01A, 01B" in refused.value.cure
    refuse_guarded(guards(cluster(), cluster(), "now", {}), ["data-loss"])
