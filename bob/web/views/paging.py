"""Server-side search and pagination of long lists."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Annotated, TypeVar

from fastapi import Query

T = TypeVar("T")
SIZE = 100
Number = Annotated[int, Query(ge=1, le=10**6, description=f"Each page has {SIZE} items.")]
Search = Annotated[str, Query(max_length=200, description="Words that must all match.")]


@dataclass(frozen=True)
class Paging:
    """The position in a paged list. `total` counts the items of all pages."""

    page: int
    pages: int
    total: int


def search(items: Sequence[T], words: str, text: Callable[[T], str]) -> Sequence[T]:
    """Return the items whose text contains all the words, ignoring case."""
    if not (wanted := set(words.casefold().split())):
        return items
    return [each for each in items if all(map(text(each).casefold().__contains__, wanted))]


def cut(items: Sequence[T], page: int, size: int = SIZE) -> tuple[list[T], Paging]:
    """Return one page of items and its `Paging`. A page past the end is empty."""
    paging = Paging(page, max(1, -(-len(items) // size)), len(items))
    return list(items[(page - 1) * size : page * size]), paging
