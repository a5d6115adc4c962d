"""A NIC that is cut off from its network."""

from __future__ import annotations

import enum
from collections.abc import Collection
from typing import Annotated, ClassVar

import typer

from bob.sandbox.faults import switch
from bob.sandbox.faults.base import NicFault
from bob.sandbox.record import Sandbox


class Direction(enum.StrEnum):
    """The direction of traffic, from the host's point of view."""

    IN = "in"
    OUT = "out"


class Nic(NicFault):
    """Cut a NIC: the host loses its carrier, or with --keep-carrier only its frames."""

    kind: ClassVar[str] = "nic"

    node: Annotated[str, typer.Argument(help="Host whose NIC is cut.")]
    network: Annotated[str, typer.Argument(help="mgmt, storage or tenant.")]
    keep_carrier: Annotated[
        bool, typer.Option("--keep-carrier", help="Keep the link up, like a dead switch port.")
    ] = False
    direction: Annotated[
        Direction | None,
        typer.Option(help="Drop only inbound (in) or outbound (out) frames; the link stays up."),
    ] = None

    def apply(self, sandbox: Sandbox) -> None:
        """Drop the NIC's frames, even with the link down: a recreated port comes back up."""
        sent = [f"{switch.from_host(sandbox, self.node, self.network)} drop"]
        received = [f"{switch.to_host(sandbox, self.node, self.network)} drop"]
        switch.filter_frames(
            sandbox,
            self.id,
            entering=sent if self.direction is not Direction.IN else (),
            leaving=received if self.direction is not Direction.OUT else (),
        )

    def dark_ports(self, sandbox: Sandbox) -> Collection[str]:
        if self.keep_carrier or self.direction:
            return ()
        return (sandbox.node(self.node).port(self.network),)

    def undo(self, sandbox: Sandbox) -> None:
        switch.pass_frames(sandbox, self.id)
