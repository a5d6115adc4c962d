"""The interface through which `ensure` reports progress."""

from __future__ import annotations

from typing import Literal, Protocol

Unit = Literal["bytes", "packages"]


class Progress(Protocol):
    """Receives per-tool progress events, possibly from several threads."""

    def stage(self, tool: str, text: str) -> None:
        """Report the start of a new phase, like "downloading …"."""

    def advance(self, tool: str, done: int, total: int | None, unit: Unit) -> None:
        """Report progress within the phase; `total` is None if it is unknown."""

    def finished(self, tool: str, text: str) -> None:
        """Report that the tool is ready."""


class Silent:
    """A `Progress` that discards all events."""

    def stage(self, tool: str, text: str) -> None:
        """Ignore."""

    def advance(self, tool: str, done: int, total: int | None, unit: Unit) -> None:
        """Ignore."""

    def finished(self, tool: str, text: str) -> None:
        """Ignore."""


SILENT = Silent()
