"""Limits the operations that users start, so that the robot keeps workers free for repairs."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from bob.errors import ScopeHeld

if TYPE_CHECKING:
    from bob.state.view import ClusterView

SLOTS = "openstack/"
AT_ONCE = 10


def scope(owner: str, ident: str) -> str:
    """Return the scope that occupies one slot."""
    return f"{SLOTS}{owner}/{ident}"


def is_task(scopes: Iterable[str]) -> bool:
    """Return whether an operation is a user's task, which changes no node or service."""
    return any(each.startswith(SLOTS) for each in scopes)


def check(view: ClusterView, owner: str, of_owner: int, total: int = AT_ONCE) -> None:
    """Raise `ScopeHeld` unless a slot is free."""
    running = [each.split("/")[1] for each in view.held if each.startswith(SLOTS)]
    if len(running) >= total or running.count(owner) >= of_owner:
        raise ScopeHeld("too many tasks are running", cure="Try again when one has finished.")
