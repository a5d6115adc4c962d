"""Command output: data on stdout, progress and prompts on stderr.

`emit` prints a view either as one JSON document with a `schema` field (`-o json`) or through its
human-readable renderer. rich is imported on first use of `out` or `err`, since JSON output does not
need it, and typer only by commands that use the options defined here.
"""

from __future__ import annotations

import enum
import json
import sys
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Annotated, Any

from bob import units
from bob.errors import UsageError

if TYPE_CHECKING:
    from rich.console import Console
    from rich.status import Status
    from rich.table import Table


FEW = 5  # names that fit into a line
size = units.decimal  # released under this name


class Format(enum.StrEnum):
    """How a view is printed."""

    TEXT = "text"
    JSON = "json"


if TYPE_CHECKING:
    out: Console
    err: Console
    OutputOption = Format
    YesOption = bool


def __getattr__(name: str) -> Any:
    """Create `out`, `err` and the shared options on first access, and cache them."""
    if name in ("out", "err"):
        made: Any = _console(stderr=name == "err")
    elif name in ("OutputOption", "YesOption"):
        made = _options()[name]
    else:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    globals()[name] = made
    return made


def _options() -> dict[str, Any]:
    import typer

    shown = typer.Option("--output", "-o", help="The output format.", show_default=True)
    yes = typer.Option(
        "--yes", "-y", help="Do not ask for confirmation. Never overrides a safety check."
    )
    return {"OutputOption": Annotated[Format, shown], "YesOption": Annotated[bool, yes]}


def _console(*, stderr: bool) -> Console:
    from rich.console import Console

    class Speaking(Console):
        def status(self, status: Any, **options: Any) -> Status:
            return _spinner(self, status, **options)

    return Speaking(stderr=stderr, highlight=False, soft_wrap=True)


def _spinner(console: Console, status: Any, **options: Any) -> Status:
    """Return a spinner that also names the hosts or other parties still being waited for."""
    from rich.markup import escape
    from rich.status import Status
    from rich.text import Text

    from bob.waiting import awaited

    class Said:
        def __init__(self, text: str) -> None:
            self._text = text

        def __rich__(self) -> Text:
            names = [name for name in awaited() if name not in self._text]
            more = f" and {len(names) - FEW} more" if len(names) > FEW else ""
            whom = f" [dim]({escape(', '.join(names[:FEW]))}{more})[/]" if names else ""
            return Text.from_markup(self._text + whom)

    class Spinner(Status):
        def update(self, status: Any = None, **options: Any) -> None:
            super().update(Said(status) if isinstance(status, str) else status, **options)

    return Spinner(Said(status), console=console, **options)


def emit(view: Mapping[str, Any], output: Format, draw: Callable[[], None]) -> None:
    """Print `view` (JSON types; must hold `schema`, like "bob/status/1") or call `draw`."""
    if output is Format.JSON:
        print_json(view)
    else:
        draw()


def table(*titles: str, **column: Any) -> Table:
    """Return an empty table in Bob's style. `column` has rich's options for every column."""
    from rich.table import Table

    made = Table(box=None, pad_edge=False, header_style="bold")
    for title in titles:
        made.add_column(title, **column)
    return made


progress = units.progress


def first_of(complaints: Sequence[str]) -> str:
    """Return the first complaint and a count of the rest, to keep an error to one sentence."""
    first, *others = complaints
    return f"{first} (and {len(others)} more)" if others else first


def print_json(view: Mapping[str, Any]) -> None:
    """Print one JSON document on stdout, preserving key order."""
    sys.stdout.write(json.dumps(view, indent=2, default=str) + "\n")


def confirm(question: str, *, yes: bool) -> None:
    """Ask for confirmation unless `yes`. Raises `UsageError` on "no" or without a terminal."""
    if yes:
        return
    if not sys.stdin.isatty():
        raise UsageError(f"{question} Cannot prompt: there is no terminal.", cure="Add --yes.")
    import typer

    if not typer.confirm(question, err=True):
        raise UsageError("Cancelled; nothing was changed.")
