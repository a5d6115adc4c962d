"""What a database node knows of itself, and how its files say it.

All facts of a node stand in one record in Consul. It belongs to a session of the program that
wrote it, so a record exists only while that program runs.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from dataclasses import asdict, dataclass, fields, replace
from enum import StrEnum
from typing import Any

SCHEMA = 1  # rises when an older reader would take a new record for something else
EPOCHS_KEPT = 100  # a node that was away for longer than so many gets a new copy
MAX_FAILED_STARTS = 3
NOBODY = "00000000-0000-0000-0000-000000000000"  # the cluster of a node that lost its state

_RECOVERED = re.compile(rb"WSREP: Recovered position: *([0-9a-fA-F-]{36}):(-?\d+)")


class Unreadable(ValueError):
    """A record is damaged, or was written by a newer version."""


class Server(StrEnum):
    """What the database server of a node does."""

    DOWN = "down"
    STARTING = "starting"
    """It was told to start, and is not synced yet; it may be getting a copy of the data."""
    PRIMARY = "primary"
    """It belongs to a group that takes writes, and is synced."""
    CUT_OFF = "cut off"
    """It is alive, and its group is too small to take writes."""
    BROKEN = "broken"
    """It is alive, and will never belong to a group again unless it restarts."""


class Data(StrEnum):
    """What the data folder of a node holds."""

    EMPTY = "empty"
    SINGLE = "single"
    """A database that never was part of a cluster."""
    TORN = "torn"
    """A copy that was not finished, or a node that the others voted out: never a source."""
    WHOLE = "whole"


@dataclass(frozen=True)
class Position:
    """The last transaction that a node has: the id of its cluster, and a number."""

    cluster: str
    number: int

    def __str__(self) -> str:
        return f"{self.cluster}:{self.number}"

    @property
    def known(self) -> bool:
        """Whether it names a transaction at all."""
        return self.cluster != NOBODY and self.number >= 0


@dataclass(frozen=True)
class View:
    """The last group that took writes, as one of its members remembers it."""

    id: str
    own: str
    members: tuple[str, ...]


@dataclass(frozen=True)
class NodeFacts:
    """Everything that is known of a node."""

    server: Server
    data: Data
    position: Position | None = None
    """Recovered while the server is down, as committed last while it runs."""
    epoch: int = 0
    """The epoch in which this data was last in sync: it lies beside the data itself."""
    alone: bool = False
    """It was the only member of the last group that took writes."""
    view: View | None = None
    """Also while its server runs: the last group that took writes and had it as a member."""
    group: tuple[str, ...] = ()
    """The members of its group by name, while its server is alive. If it is cut off, only its own
    name is known, and how many others there are."""
    joins: int = 0
    """The epoch that it was told to join last. While it starts: 0 if it gets a copy."""
    writable: bool = False
    """It takes writes of clients."""
    free: int = 0
    """Bytes free where the data is."""
    size: int = 0
    """Bytes that the data takes."""
    version: str = ""
    """Of the database server."""
    note: str = ""
    """For people: why the data is torn, what the last start ended with."""
    patience: float = 0.0
    """So many seconds it waits for a node that may have newer data; 0: until a person decides."""
    failed_starts: int = 0
    """How many times in a row the server exited before it was synced."""

    @property
    def cannot_start(self) -> bool:
        """Another attempt with the same files is unlikely to help."""
        return self.failed_starts >= MAX_FAILED_STARTS


@dataclass(frozen=True)
class History:
    """What the cluster has been through. Who begins an epoch writes it down before the start."""

    epoch: int
    cluster: str
    """The id that all positions of this cluster begin with; empty until the first server runs."""
    starts: tuple[int, ...]
    """The numbers at which the latest epochs began, this one's last."""
    seed: str
    """The node that began it."""
    opened: int = 0
    """The last epoch in which clients could write: data that is older than this is outdated."""
    writers: tuple[str, ...] = ()
    """Who took writes in that epoch, the one in charge first: they miss no acknowledged one."""

    @property
    def start(self) -> int:
        """Where this epoch began."""
        return self.starts[-1]

    def end_of(self, epoch: int) -> int:
        """The last number of an older epoch that is part of the cluster's data; -1 if forgotten.

        An epoch that was written down, and whose node died before its start, has no data: what
        counts is where a later one began with less.
        """
        place = len(self.starts) - (self.epoch - epoch)
        return min(self.starts[place:]) if place >= 0 else -1

    def begin(self, seed: str, start: int) -> History:
        """The next epoch, begun by a node with transactions up to `start`."""
        starts = (*self.starts, start)[-EPOCHS_KEPT:]
        return replace(self, epoch=self.epoch + 1, starts=starts, seed=seed)


def release(version: str) -> tuple[int, ...]:
    """The part of a server's version that data depends on."""
    return tuple(int(part) for part in version.split("-")[0].split(".")[:2] if part.isdigit())


def dump(value: NodeFacts | History) -> bytes:
    """A record as JSON."""
    return json.dumps({"schema": SCHEMA, **asdict(value)}, separators=(",", ":")).encode()


def load_facts(content: bytes) -> NodeFacts:
    """What `dump` made of facts. Raises `Unreadable`."""
    body = _body(content)
    try:
        return NodeFacts(
            **{
                **_known(NodeFacts, body),
                "server": Server(body["server"]),
                "data": Data(body["data"]),
                "position": _position(body.get("position")),
                "view": _view(body.get("view")),
                "group": tuple(body.get("group", ())),
            }
        )
    except (KeyError, TypeError, ValueError) as error:
        raise Unreadable(f"the record of a node is damaged: {error!r}") from None


def _position(body: Mapping[str, Any] | None) -> Position | None:
    return Position(str(body["cluster"]), int(body["number"])) if body else None


def _view(body: Mapping[str, Any] | None) -> View | None:
    return View(str(body["id"]), str(body["own"]), tuple(body["members"])) if body else None


def load_history(content: bytes) -> History:
    """What `dump` made of a history. Raises `Unreadable`."""
    body = _body(content)
    try:
        return History(
            epoch=int(body["epoch"]),
            cluster=str(body["cluster"]),
            starts=tuple(map(int, body["starts"])),
            seed=str(body["seed"]),
            opened=int(body["opened"]),
            writers=tuple(map(str, body["writers"])),
        )
    except (KeyError, TypeError, ValueError) as error:
        raise Unreadable(f"the history of the cluster is damaged: {error!r}") from None


def _body(content: bytes) -> Mapping[str, Any]:
    try:
        body: Mapping[str, Any] = json.loads(content)
        schema = body["schema"]
        newer = schema > SCHEMA
    except (KeyError, TypeError, ValueError) as error:
        raise Unreadable(f"the record is damaged: {error!r}") from None
    if newer:
        raise Unreadable(
            f"the record was written by a newer version of Bob ({schema}): upgrade this node"
        )
    return body


def _known(kind: type[NodeFacts], body: Mapping[str, Any]) -> dict[str, Any]:
    """Without what only a newer version knows."""
    return {field.name: body[field.name] for field in fields(kind) if field.name in body}


def recovered(output: bytes) -> Position | None:
    """The position in what `mariadbd --wsrep-recover` says: the last one counts."""
    found = _RECOVERED.findall(output)
    if not found:
        return None
    cluster, number = found[-1]
    return Position(cluster.decode().lower(), int(number))


@dataclass(frozen=True)
class SavedState:
    """The content of grastate.dat."""

    cluster: str
    number: int
    alone: bool


def saved_state(text: str) -> SavedState | None:
    """None when it is cut short: Galera itself would then take anything for granted."""
    lines = _pairs(text)
    if "uuid" not in lines or not re.fullmatch(r"-?\d+", lines.get("seqno", "")):
        return None
    alone = lines.get("safe_to_bootstrap") == "1"
    return SavedState(lines["uuid"].lower(), int(lines["seqno"]), alone)


def saved_view(text: str) -> View | None:
    """The content of gvwstate.dat; None when it is cut short, which Galera allows."""
    lines = _pairs(text)
    members = re.findall(r"^member: *([0-9a-fA-F-]+)", text, re.MULTILINE)
    if not members or "my_uuid" not in lines or "view_id" not in lines or "#vwend" not in text:
        return None
    return View(lines["view_id"], lines["my_uuid"], tuple(sorted(members)))


def _pairs(text: str) -> dict[str, str]:
    """Lines like `name: value`. Galera pads its files with blanks and zeros."""
    found = (line.strip(" \0\r").partition(":") for line in text.splitlines())
    return {name.strip(): value.strip(" \0") for name, colon, value in found if colon}
