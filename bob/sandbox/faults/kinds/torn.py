"""A power cut that corrupts files which are written without fsync."""

from __future__ import annotations

import random
from typing import Annotated, ClassVar

import typer

from bob.sandbox.faults.base import Fault
from bob.sandbox.faults.kinds import power
from bob.sandbox.record import Sandbox
from bob.sandbox.torn_files import tear

UNSYNCED = (
    "var/lib/bob/mariadb/galera.cache",
    "var/lib/bob/mariadb/gvwstate.dat",
    "var/lib/bob/rabbitmq/mnesia/*/LATEST.LOG",
    "var/lib/bob/rabbitmq/mnesia/*/msg_stores/vhosts/*/recovery.dets",
)


class Torn(Fault):
    """Cut a host's power and damage its unsynced files. Clearing the fault powers it on."""

    kind: ClassVar[str] = "torn"

    node: Annotated[str, typer.Argument(help="Host that loses power.")]
    seed: Annotated[int, typer.Option(help="The same seed does the same damage.")] = 0

    @property
    def target(self) -> tuple[str, ...]:
        return (self.node,)

    @property
    def _cut(self) -> power.Power:
        return power.Power(node=self.node, action=power.Action.OFF)

    def check(self, sandbox: Sandbox) -> None:
        self._cut.check(sandbox)

    def apply(self, sandbox: Sandbox) -> None:
        """Cut the power, then corrupt the files through the still-mounted root file system."""
        self._cut.apply(sandbox)
        root, dice = sandbox.node(self.node).root.resolve(), random.Random(self.seed)  # noqa: S311
        for file in sorted(file for pattern in UNSYNCED for file in root.glob(pattern)):
            if file.resolve() == file:  # a symlink could point outside the host
                tear(file, dice)

    def undo(self, sandbox: Sandbox) -> None:
        """Power on."""
        self._cut.undo(sandbox)

    def over(self, sandbox: Sandbox) -> bool:
        return self._cut.over(sandbox)
