"""Snapshot every Raft cluster to the leader's disk before a quorum change.

The files are /var/lib/bob/agent/snapshots/<operation>.<raft>.snap, with mode 0600 because a
snapshot contains every secret.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import BinaryIO

from bob.operations.record import StepState
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.paths import private_folder
from bob.provision.agents import BOB_SNAPSHOTS, NOMAD_UNIT, consul_agent
from bob.waiting import Deadline

FOLDER = Path(BOB_SNAPSHOTS)
ENDING = ".snap"
KEPT = 5  # operations; each snapshot is as large as the state, a few megabytes


class Snapshot(Step[OperationContext]):
    """Take the snapshots. A new leader does not repeat this, as they must predate the change."""

    name = "snapshot"
    title = "Take a snapshot of Consul and Nomad"

    def __init__(self, folder: Path = FOLDER) -> None:
        self._folder = folder

    def probe(self, context: OperationContext) -> Probe:
        if context.operation.step(self.name).state is StepState.DONE:
            return DONE
        missing = [name for name in _rafts(context) if not self._path(context, name).exists()]
        return needed(f"none of {', '.join(missing)} yet") if missing else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        private_folder(self._folder)
        for name, save in _rafts(context).items():
            write_whole(self._path(context, name), save)
        for path in outdated(self._folder.iterdir(), KEPT):
            path.unlink(missing_ok=True)

    def _path(self, context: OperationContext, raft: str) -> Path:
        return self._folder / f"{context.operation.id}.{raft}{ENDING}"


def write_whole(path: Path, write: Callable[[BinaryIO], None]) -> None:
    """Create a private file atomically: fill a temporary one with `write`, fsync and rename it."""
    part = path.with_name(f"{path.name}.{os.getpid()}.part")  # unique to this process
    descriptor = os.open(part, os.O_RDWR | os.O_CREAT | os.O_TRUNC, 0o600)
    try:
        with os.fdopen(descriptor, "w+b") as sink:
            write(sink)
            sink.flush()
            os.fsync(sink.fileno())
        part.replace(path)
    finally:
        part.unlink(missing_ok=True)


def outdated(paths: Iterable[Path], kept: int) -> list[Path]:
    """Return the files of all but the last `kept` operations, whose ids sort by time."""
    found = list(paths)
    operations = sorted({path.name.partition(".")[0] for path in found})
    old = set(operations[:-kept])
    return [path for path in found if path.name.partition(".")[0] in old]


def _rafts(context: OperationContext) -> dict[str, Callable[[BinaryIO], None]]:
    consul = {
        consul_agent(network).unit: client.operator.save_snapshot
        for network, client in context.networks.items()
    }
    return {**consul, NOMAD_UNIT: context.nomad.operator.save_snapshot}
