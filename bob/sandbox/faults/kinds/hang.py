"""A hung host, with all of its processes frozen."""

from __future__ import annotations

import contextlib
from typing import Annotated, ClassVar

import typer

from bob.sandbox.faults import processes
from bob.sandbox.faults.base import Fault
from bob.sandbox.record import Sandbox
from bob.waiting import wait_for

FREEZE_SECONDS = 10.0  # normally 2 ms, but a process finishes its disk write first


class Hang(Fault):
    """Freeze a host, so that its watchdog is no longer fed.

    It still answers ping and accepts TCP connections: it shares this machine's kernel.
    """

    kind: ClassVar[str] = "hang"

    node: Annotated[str, typer.Argument(help="Host that hangs.")]

    @property
    def target(self) -> tuple[str, ...]:
        return (self.node,)

    def check(self, sandbox: Sandbox) -> None:
        """The host must be powered on."""
        processes.require_init(sandbox.node(self.node))

    def apply(self, sandbox: Sandbox) -> None:
        """Freeze the host's cgroup and wait until it is frozen."""
        self._set(sandbox, frozen=True)
        wait_for(
            lambda: not self.over(sandbox),
            what=f"{self.node} is frozen",
            deadline=FREEZE_SECONDS,
            interval=0.005,
        )

    def undo(self, sandbox: Sandbox) -> None:
        self._set(sandbox, frozen=False)

    def over(self, sandbox: Sandbox) -> bool:
        """Return whether the host is no longer frozen, as after a reset or power cycle."""
        return not sandbox.hierarchies.frozen(sandbox.node(self.node).cgroup)

    def _set(self, sandbox: Sandbox, *, frozen: bool) -> None:
        cgroup = sandbox.node(self.node).cgroup
        file, freeze, thaw = sandbox.hierarchies.freezer_file(cgroup)
        with contextlib.suppress(FileNotFoundError):  # powered off: nothing left to thaw
            file.write_text(freeze if frozen else thaw)
