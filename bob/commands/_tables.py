"""Tables that render user-supplied names safely, as plain text."""

from __future__ import annotations

import enum
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Annotated

import typer

from bob import console

if TYPE_CHECKING:
    from rich.table import Table


class TableFormat(enum.StrEnum):
    """How rows are printed."""

    TEXT = "text"
    JSON = "json"
    CSV = "csv"


TableOption = Annotated[
    TableFormat, typer.Option("--output", "-o", help="The output format.", show_default=True)
]


def printable(text: str) -> str:
    """Replace control characters with spaces."""
    return "".join(each if each.isprintable() else " " for each in text)


def table(titles: Sequence[str], rows: Iterable[Iterable[object]]) -> Table:
    """Build a table that ignores Rich markup and blanks out control characters."""
    from rich.text import Text

    def cell(value: object) -> Text:
        return Text(printable("-" if value is None else str(value)))

    made = console.table()
    for title in titles:
        made.add_column(cell(title), overflow="fold")
    for row in rows:
        made.add_row(*map(cell, row))
    return made
