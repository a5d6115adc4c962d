"""Power off, power on, or power-cycle a host."""

from __future__ import annotations

import enum
from typing import Annotated, ClassVar

import typer

from bob.errors import Temporary
from bob.sandbox import bmc
from bob.sandbox.faults.base import Fault
from bob.sandbox.layout import NodeLayout
from bob.sandbox.record import Sandbox
from bob.waiting import sleep, wait_for

OFF_SECONDS = 1.0  # how long a power cycle stays off: the IPMI specification asks for at least 1 s
POWER_SECONDS = 30.0  # the BMC waits up to 22 s for the mainboard to exit before killing it


class Action(enum.StrEnum):
    """A chassis power action, which bypasses the operating system."""

    OFF = "off"
    ON = "on"
    CYCLE = "cycle"


class Power(Fault):
    """Power a host off or on, or power-cycle it, through its BMC."""

    kind: ClassVar[str] = "power"

    node: Annotated[str, typer.Argument(help="The host.")]
    action: Annotated[Action, typer.Argument(help="The power action.")]

    @property
    def target(self) -> tuple[str, ...]:
        return (self.node,)

    def check(self, sandbox: Sandbox) -> None:
        """The host must exist and its BMC must respond."""
        _is_on(sandbox.node(self.node))

    def apply(self, sandbox: Sandbox) -> None:
        """Switch the power and wait for the new state, but not for the host to boot."""
        if self.action is not Action.ON:
            self._switch(sandbox, on=False)
        if self.action is Action.CYCLE:
            sleep(OFF_SECONDS)
        if self.action is not Action.OFF:
            self._switch(sandbox, on=True)

    def undo(self, sandbox: Sandbox) -> None:
        """Power on."""
        self._switch(sandbox, on=True)

    def over(self, sandbox: Sandbox) -> bool:
        """Return whether the host is powered on, by this fault or otherwise."""
        return sandbox.power(self.node) != "off"

    def _switch(self, sandbox: Sandbox, *, on: bool) -> None:
        """Power the host on or off, and wait until both host and BMC show that state."""
        node = sandbox.node(self.node)
        if _is_on(node) != on:
            bmc.of(node).power("on" if on else "off")
        wait_for(
            lambda: _is_on(node) == on == (sandbox.power(self.node) != "off"),
            what=f"the power of {self.node} is {'on' if on else 'off'}",
            deadline=POWER_SECONDS,
            interval=0.05,
            cure=f"Read the log of its BMC: {node.bmc}/log",
        )


def _is_on(node: NodeLayout) -> bool:
    """Query the BMC for the power state, with a helpful error if it does not respond."""
    try:
        return bmc.of(node).is_on()
    except Temporary as error:
        raise Temporary(
            f"the BMC of {node.name} is not responding, so its power cannot be switched: {error}",
            cure=f"Is it faulted? bob sandbox fault clear bmc:{node.name} --name {node.sandbox}",
        ) from error
