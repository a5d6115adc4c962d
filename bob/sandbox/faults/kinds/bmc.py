"""A BMC that is unreachable, or that accepts commands and never responds."""

from __future__ import annotations

import contextlib
import enum
import os
import signal
from pathlib import Path
from typing import Annotated, ClassVar

import typer

from bob.errors import UsageError
from bob.sandbox import bmc
from bob.sandbox.faults import switch
from bob.sandbox.faults.base import Fault
from bob.sandbox.layout import NodeLayout
from bob.sandbox.record import Sandbox


class Defect(enum.StrEnum):
    """How the BMC fails."""

    DEAD = "dead"
    HANG = "hang"


class Bmc(Fault):
    """Make a BMC unreachable (dead) or unresponsive (hang)."""

    kind: ClassVar[str] = "bmc"

    node: Annotated[str, typer.Argument(help="Host whose BMC fails.")]
    defect: Annotated[Defect, typer.Argument(help="Unreachable, or reachable but silent.")]

    @property
    def target(self) -> tuple[str, ...]:
        return (self.node,)

    def check(self, sandbox: Sandbox) -> None:
        """The host must exist and have a running BMC."""
        if bmc.pid(sandbox.node(self.node)) is None:
            raise UsageError(
                f"the BMC of {self.node} is not running",
                cure=f"bob sandbox up --name {sandbox.name}",
            )

    def apply(self, sandbox: Sandbox) -> None:
        """Drop packets to the BMC's address, or suspend its process."""
        self.undo(sandbox)
        node = sandbox.node(self.node)
        if self.defect is Defect.DEAD:
            switch.drop_address(sandbox, self.id, node.bmc_address)
        else:
            _signal(node, signal.SIGSTOP)

    def undo(self, sandbox: Sandbox) -> None:
        """Unblock the BMC's address and resume its process."""
        switch.pass_address(sandbox, self.id)
        _signal(sandbox.node(self.node), signal.SIGCONT)

    def over(self, sandbox: Sandbox) -> bool:
        """Return whether a hung BMC has been resumed or replaced."""
        pid = bmc.pid(sandbox.node(self.node))
        return self.defect is Defect.HANG and (pid is None or not _stopped(pid))


def _signal(node: NodeLayout, number: signal.Signals) -> None:
    if (pid := bmc.pid(node)) is not None:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def _stopped(pid: int) -> bool:
    with contextlib.suppress(FileNotFoundError):
        return "State:\tT" in Path(f"/proc/{pid}/status").read_text()
    return False
