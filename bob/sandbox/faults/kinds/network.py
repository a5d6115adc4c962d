"""A whole network is down: its switch has no power, or does not forward."""

from __future__ import annotations

from collections.abc import Collection
from typing import Annotated, ClassVar

import typer

from bob.sandbox.faults import switch
from bob.sandbox.faults.base import Fault, check_network
from bob.sandbox.record import Sandbox


class Network(Fault):
    """Take a whole network down: every host loses its carrier."""

    kind: ClassVar[str] = "network"

    network: Annotated[str, typer.Argument(help="mgmt, storage or tenant.")]
    keep_carrier: Annotated[
        bool, typer.Option("--keep-carrier", help="Keep the links up; the switch stops forwarding.")
    ] = False

    @property
    def target(self) -> tuple[str, ...]:
        return (self.network,)

    def check(self, sandbox: Sandbox) -> None:
        check_network(self.network)

    def apply(self, sandbox: Sandbox) -> None:
        """Drop all frames to and from the hosts.

        On mgmt this also cuts the hosts off from the BMCs, whose addresses are on the switch. The
        sandbox itself can still reach them.
        """
        nodes = [node.name for node in sandbox.nodes]
        switch.filter_frames(
            sandbox,
            self.id,
            entering=[f"{switch.from_host(sandbox, node, self.network)} drop" for node in nodes],
            leaving=[f"{switch.to_host(sandbox, node, self.network)} drop" for node in nodes],
        )

    def dark_ports(self, sandbox: Sandbox) -> Collection[str]:
        return () if self.keep_carrier else [node.port(self.network) for node in sandbox.nodes]

    def undo(self, sandbox: Sandbox) -> None:
        switch.pass_frames(sandbox, self.id)
