"""The result of a validation rule."""

from __future__ import annotations

from dataclasses import dataclass

from inventory.document import Place


@dataclass(frozen=True)
class Finding:
    """A rule violation at `place`. `first` is the location that it conflicts with, if any."""

    place: Place
    message: str
    first: Place | None = None
