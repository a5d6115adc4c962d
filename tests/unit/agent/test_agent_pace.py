"""How often a node looks for tasks."""

from __future__ import annotations

import threading
from pathlib import Path
from types import SimpleNamespace

from bob.agent.executor import QUIET_SECONDS, EpochFile, Executor, Node
from bob.agent.machine import Machine
from bob.clients.consul import Indexed, KvEntry


class Stop(threading.Event):
    """Ends the third wait; no time passes."""

    def __init__(self) -> None:
        super().__init__()
        self.waits: list[float | None] = []

    def wait(self, timeout: float | None = None) -> bool:
        self.waits.append(timeout)
        return len(self.waits) == 3


def test_writes_of_others_do_not_keep_a_node_without_tasks_busy(tmp_path: Path) -> None:
    """Consul answers a blocking read of keys that are not there at every write to the KV."""
    reads: list[int] = []

    def read_all(prefix: str, *, index: int, wait: float) -> Indexed[tuple[KvEntry, ...]]:
        reads.append(index)
        return Indexed((), index + 1)

    consul = SimpleNamespace(kv=SimpleNamespace(read_all=read_all))
    executor = Executor(
        consul,  # type: ignore[arg-type]
        Node("c1", "n1", Machine(tmp_path)),
        EpochFile(tmp_path / "epoch"),
        say=lambda sentence: None,
        end=lambda reason: None,
    )
    stop = Stop()
    executor.run(stop, lambda seconds: None)
    assert reads == [0, 1, 2, 3, 4, 5]
    assert stop.waits == [QUIET_SECONDS] * 3
