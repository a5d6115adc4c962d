"""Makes the number of Octavia's SQL queries independent of a load balancer's size.

For any row that a request reads, Octavia converts the whole load balancer to a graph of data
models. It loads each relationship of each row with a query of its own.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from contextvars import ContextVar
from functools import cache
from typing import Any

from octavia.db import models
from octavia.db.base_models import OctaviaBase
from sqlalchemy import bindparam, inspect, select
from sqlalchemy.orm import ONETOMANY, lazyload, object_session
from sqlalchemy.orm.attributes import set_committed_value

SHALLOW = ContextVar("shallow", default=False)
"""Whether the request needs only the columns of a row's neighbors."""
PARENTS = "load_balancer", "pool", "listener", "l7policy"
CHILDREN = "pools", "listeners", "members", "health_monitor", "l7policies", "l7rules"
_whole_graph = OctaviaBase.to_data_model


@cache
def _query(relationship: Any) -> Any:
    ((_, remote),) = relationship.local_remote_pairs
    query = select(remote, relationship.mapper).where(remote.in_(bindparam("keys", expanding=True)))
    return query.order_by(*relationship.order_by or ()).options(lazyload("*"))


def _load(rows: Sequence[Any], relationship: Any) -> None:
    """Load a one-to-many relationship with one query, for the rows that lack it."""
    ((local, _),), found = relationship.local_remote_pairs, defaultdict[str, list[Any]](list)
    if lacking := {getattr(e, local.key): e for e in rows if relationship.key not in vars(e)}:
        for key, child in object_session(rows[0]).execute(
            _query(relationship), {"keys": [*lacking]}
        ):
            found[key].append(child)
    for key, row in lacking.items():
        value = found[key] if relationship.uselist else next(iter(found[key]), None)
        set_committed_value(row, relationship.key, value)


def _load_children(rows: Sequence[Any], *, recursively: bool) -> None:
    """Load the children of rows of one table."""
    rows = [each for each in rows if each is not None and inspect(each).persistent]
    for each in inspect(rows[0]).mapper.relationships if rows else ():
        if each.direction is ONETOMANY:
            _load(rows, each)
            if recursively and each.key in CHILDREN:
                found = [getattr(row, each.key) for row in rows]
                children = [child for one in found for child in one] if each.uselist else found
                _load_children(children, recursively=True)


def _root(row: Any) -> Any:
    relationships = inspect(row).mapper.relationships  # a quota has columns of the same names
    parents = (getattr(row, name) for name in PARENTS if name in relationships)
    return next((_root(each) for each in parents if each is not None), row)


def to_data_model(row: Any, _graph_nodes: Any = None, recursion_depth: int | None = None) -> Any:
    """Convert a row. Octavia calls this again for each neighbor, then with `_graph_nodes`."""
    if not _graph_nodes and recursion_depth is None:
        # A listener finds its pools, and a pool its listeners, through every policy.
        whole = not SHALLOW.get() or bool(getattr(row, "l7policies", ()))
        _load_children([_root(row) if whole else row], recursively=whole)
    elif _graph_nodes and SHALLOW.get() and not isinstance(row, models.Vip):
        return row.__data_model__(**{e.name: getattr(row, e.name) for e in row.__table__.columns})
    return _whole_graph(row, _graph_nodes, recursion_depth)


def install() -> None:
    """Patch Octavia's models."""
    OctaviaBase.to_data_model = to_data_model
