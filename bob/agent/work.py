"""The context passed to a task, and the discovery of task kinds."""

from __future__ import annotations

import importlib
import pkgutil
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import cache
from typing import Any

from bob.agent.machine import Machine
from bob.errors import Permanent
from bob.waiting import Deadline

TASK_SECONDS = 300.0  # four units that each wait a minute for the cluster, plus a margin


@dataclass
class Work:
    """The context of one task. `args` holds JSON values, and `payload` confidential data.

    `deadline` covers the whole task: `args["seconds"]`, or `TASK_SECONDS` by default.
    """

    node: str
    cluster: str
    args: Mapping[str, Any]
    payload: bytes | None
    deadline: Deadline
    machine: Machine
    say: Callable[[str], None]
    afterwards: list[Callable[[], None]] = field(default_factory=list)
    """Actions to run, in order, after the result is written, as they would prevent the write."""
    end: Callable[[str], None] = lambda reason: None
    """Stops the agent so that systemd restarts it. Call only from `afterwards`."""

    def names(self, argument: str) -> tuple[str, ...]:
        """Return an argument that is a list of strings, or an empty tuple if it is absent."""
        value = self.args.get(argument, [])
        if not isinstance(value, list) or not all(isinstance(one, str) for one in value):
            raise Permanent(f"{argument} is not a list of names: {value!r}", cure="This is a bug.")
        return tuple(value)

    def check_output(self, *argv: str) -> str:
        """Run a program within the task's deadline. Raises `Temporary` if it fails."""
        return self.machine.check_output(*argv, timeout=self.deadline.left())


Run = Callable[[Work], dict[str, Any]]


@cache
def kinds() -> Mapping[str, Run]:
    """Map the `NAME` of each module in `bob.agent.tasks` to its `run` function.

    `run` must be idempotent, because a task is rerun after a crash. It raises `Temporary` when a
    retry may help.
    """
    import bob.agent.tasks

    found: dict[str, Run] = {}
    for module in pkgutil.iter_modules(bob.agent.tasks.__path__):
        if not module.name.startswith("_"):
            kind = importlib.import_module(f"bob.agent.tasks.{module.name}")
            found[kind.NAME] = kind.run
    return found
