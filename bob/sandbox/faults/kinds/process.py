"""A process in a host that is killed or frozen."""

from __future__ import annotations

import enum
import signal
from typing import Annotated, ClassVar

import typer

from bob.errors import UsageError
from bob.sandbox.faults import processes
from bob.sandbox.faults.base import Fault
from bob.sandbox.faults.processes import HostProcess
from bob.sandbox.layout import NodeLayout
from bob.sandbox.record import Sandbox
from bob.waiting import wait_for

OBEY_SECONDS = 10.0  # a signal is delayed while the process is in a disk write


class Blow(enum.StrEnum):
    """What happens to the process."""

    KILL = "kill"
    FREEZE = "freeze"


class Process(Fault):
    """Kill or freeze a systemd unit, or the processes of one name.

    Clearing the fault starts a killed unit and thaws what was frozen. It does not restart a killed
    process.
    """

    kind: ClassVar[str] = "process"

    node: Annotated[str, typer.Argument(help="The host that runs it.")]
    pattern: Annotated[
        str, typer.Argument(help="A unit (consul.service) or the exact name of a process (consul).")
    ]
    blow: Annotated[Blow, typer.Argument(help="SIGKILL or SIGSTOP.")]

    @property
    def target(self) -> tuple[str, ...]:
        return (self.node, self.pattern)

    def check(self, sandbox: Sandbox) -> None:
        """The host must be running and have a matching process."""
        node = sandbox.node(self.node)
        processes.require_init(node)
        if sandbox.hierarchies.frozen(node.cgroup):
            raise UsageError(
                f"{self.node} is hung: its processes cannot handle signals",
                cure=f"bob sandbox fault clear hang:{self.node} --name {sandbox.name}",
            )
        if not processes.matching(node, self.pattern):
            raise UsageError(
                f"nothing named {self.pattern!r} is running in {self.node}",
                cure=f"Give a unit with its suffix (ssh.service), or a process name as in `bob "
                f"sandbox shell {self.node} -- ps -e`.",
            )

    def apply(self, sandbox: Sandbox) -> None:
        """Signal all matching processes and wait until they are dead or stopped."""
        node = sandbox.node(self.node)
        hit = processes.matching(node, self.pattern)
        processes.send(hit, signal.SIGKILL if self.blow is Blow.KILL else signal.SIGSTOP)
        wait_for(
            lambda: not self._untouched(node, {process.pid for process in hit}),
            what=f"{self.pattern} in {self.node} has handled the signal",
            deadline=OBEY_SECONDS,
            interval=0.01,
        )

    def undo(self, sandbox: Sandbox) -> None:
        """Resume the matching processes, and start a killed unit if it is still down."""
        node = sandbox.node(self.node)
        found = processes.matching(node, self.pattern)
        processes.send(found, signal.SIGCONT)  # also those that have not stopped yet
        started_by_us = self.blow is Blow.KILL and processes.is_unit(self.pattern)
        if started_by_us and processes.init(node) and not found:
            processes.execute(node, ["systemctl", "reset-failed", self.pattern])
            processes.execute(node, ["systemctl", "start", self.pattern])

    def over(self, sandbox: Sandbox) -> bool:
        """Return whether the killed process is running again, or no frozen process remains."""
        found = processes.matching(sandbox.node(self.node), self.pattern)
        if self.blow is Blow.KILL:
            return bool(found)
        return not any(process.state == "T" for process in found)

    def _untouched(self, node: NodeLayout, pids: set[int]) -> list[HostProcess]:
        """Return the processes in `pids` on which the signal has not taken effect yet."""
        return [
            process
            for process in processes.of_host(node)
            if process.pid in pids and (self.blow is Blow.KILL or process.state != "T")
        ]
