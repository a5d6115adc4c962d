"""A NIC that loses some of its frames at random."""

from __future__ import annotations

from typing import Annotated, ClassVar

import typer
from pydantic import Field

from bob.sandbox.faults import switch
from bob.sandbox.faults.base import NicFault
from bob.sandbox.record import Sandbox


class Loss(NicFault):
    """Drop a share of a NIC's frames at random, in both directions."""

    kind: ClassVar[str] = "loss"

    node: Annotated[str, typer.Argument(help="Host whose frames are lost.")]
    network: Annotated[str, typer.Argument(help="mgmt, storage or tenant.")]
    percent: Annotated[int, Field(ge=1, le=100), typer.Argument(help="Packet loss in percent.")]

    def apply(self, sandbox: Sandbox) -> None:
        """Add switch rules that drop frames at random."""
        die = f"numgen random mod 100 < {self.percent} drop"
        switch.filter_frames(
            sandbox,
            self.id,
            entering=[f"{switch.from_host(sandbox, self.node, self.network)} {die}"],
            leaving=[f"{switch.to_host(sandbox, self.node, self.network)} {die}"],
        )

    def undo(self, sandbox: Sandbox) -> None:
        switch.pass_frames(sandbox, self.id)
