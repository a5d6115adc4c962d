"""Brings up sandboxes under names that tell which process of tests they belong to."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import bob.sandbox
from bob.sandbox import record, saved
from bob.sandbox.equipment import Equipment
from bob.sandbox.record import Sandbox
from tests.lab.harness import Factory

PREFIX = "test-"


def name_for(word: str) -> str:
    """Name a sandbox after this process, so that `remove_orphans` finds it."""
    return f"{PREFIX}{word}-{os.getpid()}"


@contextmanager
def sandboxes() -> Iterator[Factory]:
    """Yield a function that brings up a sandbox; all go down at the end.

    Without an `Equipment`, hosts lack a cloud's packages, so that their installation is tested.
    """

    def bring_up(word: str, nodes: int, equipment: Equipment | None = None) -> Sandbox:
        name = name_for(word)
        made.callback(bob.sandbox.down, name)
        return bob.sandbox.up(name, nodes, equipment=equipment or Equipment(preload=False))

    with ExitStack() as made:
        yield bring_up


@contextmanager
def saving(lab):
    """Yield a function for `bob sandbox`, which returns its messages. The copy is removed."""
    name = lab.sandbox.name
    assert not (saved.home() / name).exists()
    try:
        yield lambda *words, code=0: lab.bob("sandbox", *words, "--name", name, code=code).stderr
    finally:
        shutil.rmtree(saved.home() / name, ignore_errors=True)


def remove_orphans() -> None:
    """Take down the sandboxes of test runs that are no longer alive."""
    for name in record.names():
        process = name.removeprefix(PREFIX).rpartition("-")[2]
        if name.startswith(PREFIX) and not Path("/proc", process).exists():
            bob.sandbox.down(name)
