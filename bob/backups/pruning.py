"""Keeps restores and the removal of backups apart.

A restore reads without restic's lock, so that a full or read-only target still works. Each side
announces itself before it looks for the other, and the removal gives way.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace

from bob.backups import records, steps
from bob.backups.store import Store
from bob.errors import Permanent
from bob.keys import ACTIVE
from bob.operations.record import ConsulStore
from bob.operations.step import OperationContext
from bob.waiting import Deadline, wait_for

LOOK_SECONDS, GIVE_WAY_SECONDS = 2.0, 900.0


class RestoreRuns(Permanent):
    """The removal has stopped. restic leaves the repository consistent at any point."""


@contextmanager
def removing(context: OperationContext, store: Store) -> Iterator[None]:
    """Run the block while no restore does. Raises `RestoreRuns` as soon as one starts."""
    runner, look = store.repository.runner, Deadline(LOOK_SECONDS, context.clock)

    def give_way() -> None:
        if context.consul.kv.keys(ACTIVE + steps.RESTORES):
            raise RestoreRuns("a restore is running", cure="Wait for it: bob op ls")
        look.renew()

    def sleep(seconds: float) -> None:
        runner.clock.sleep(seconds)
        if look.passed():
            give_way()

    records.update(context.records, store.name, pruning=context.operation.id)
    store.repository.runner = replace(runner, clock=replace(runner.clock, sleep=sleep))
    try:
        give_way()
        yield
    finally:
        store.repository.runner = runner
        records.update(context.records, store.name, pruning="")


def await_end(context: OperationContext) -> None:
    """Wait until a removal has given way to this restore, whose scope announces it."""

    def is_over() -> bool:
        pruning = steps.status_of(context).pruning
        scope = records.scope(context.target)
        return not pruning or ConsulStore(context.consul).active(scope) != pruning

    limit = Deadline(GIVE_WAY_SECONDS, context.clock)
    wait_for(is_over, what="the end of the prune", deadline=limit, interval=1.0)
