"""The base class for faults: immutable parameters, with methods to apply and undo the fault.

Each kind is one class in its own file in `bob.sandbox.faults.kinds`. Its fields are the parameters,
and their `typer` annotations define the arguments of `bob sandbox fault KIND`.
"""

from __future__ import annotations

import abc
from collections.abc import Collection
from typing import Any, ClassVar

from pydantic import BaseModel, ConfigDict

from bob.errors import UsageError
from bob.sandbox.layout import NETWORKS
from bob.sandbox.record import Sandbox


class Fault(BaseModel, abc.ABC):
    """An injectable fault. Methods raise `BobError` if a system command fails."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    kind: ClassVar[str]
    """First word of the id and name of the command."""

    @property
    @abc.abstractmethod
    def target(self) -> tuple[str, ...]:
        """What the fault affects, such as a host, or a host and a network.

        A new fault replaces an existing one of the same kind and target.
        """

    @property
    def id(self) -> str:
        """Name of the fault in `faults.json` and on the command line, like `nic:n2:storage`."""
        return ":".join((self.kind, *self.target))

    @abc.abstractmethod
    def check(self, sandbox: Sandbox) -> None:
        """Raise `UsageError` if the target does not exist. Runs before any change."""

    @abc.abstractmethod
    def apply(self, sandbox: Sandbox) -> None:
        """Apply the fault from any state, even a partial attempt or a fault with the same id."""

    @abc.abstractmethod
    def undo(self, sandbox: Sandbox) -> None:
        """Restore the target, even after a partial `apply`. Idempotent."""

    def dark_ports(self, sandbox: Sandbox) -> Collection[str]:
        """Return the switch ports that must be down, so that their hosts lose carrier."""
        return ()

    def over(self, sandbox: Sandbox) -> bool:
        """Return whether the fault ended by itself, as after a host reset or process restart."""
        return False

    def arguments(self) -> dict[str, Any]:
        """Return the parameters as JSON types."""
        return self.model_dump(mode="json")


class NicFault(Fault):
    """A fault on one host's NIC on one network."""

    node: str
    network: str

    @property
    def target(self) -> tuple[str, ...]:
        return (self.node, self.network)

    def check(self, sandbox: Sandbox) -> None:
        sandbox.node(self.node)
        check_network(self.network)


def check_network(network: str) -> None:
    """Raise `UsageError` unless the sandbox has a network of that name."""
    if network not in NETWORKS:
        raise UsageError(
            f"a sandbox has no network {network!r}", cure=f"Use one of {', '.join(NETWORKS)}."
        )
