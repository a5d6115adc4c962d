"""The records of database nodes and of the cluster's history, and parsers for Galera's files.

Each node publishes its facts as one Consul record. The record is bound to its supervisor's session,
so it exists only while that supervisor runs.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from dataclasses import asdict, dataclass, fields, replace
from enum import StrEnum
from typing import Any

SCHEMA = 1  # increment when an older reader would misinterpret a new record
EPOCHS_KEPT = 100  # a node that has missed more epochs gets a full copy
MAX_FAILED_STARTS = 3
NOBODY = "00000000-0000-0000-0000-000000000000"  # the cluster id of a node that lost its state

_RECOVERED = re.compile(rb"WSREP: Recovered position: *([0-9a-fA-F-]{36}):(-?\d+)")


class Unreadable(ValueError):
    """A record is damaged, or was written by a newer version."""


class Server(StrEnum):
    """The state of a node's database server."""

    DOWN = "down"
    STARTING = "starting"
    """Started but not yet synced; possibly receiving a state transfer."""
    PRIMARY = "primary"
    """Synced, and in a primary component."""
    CUT_OFF = "cut off"
    """Running, but in a component without quorum."""
    BROKEN = "broken"
    """Running, but unable to rejoin any component without a restart."""


class Data(StrEnum):
    """The state of a node's data directory."""

    EMPTY = "empty"
    SINGLE = "single"
    """A standalone database that was never part of a cluster."""
    TORN = "torn"
    """An unfinished state transfer, or a node that was voted out. Never a seed or donor."""
    WHOLE = "whole"


@dataclass(frozen=True)
class Position:
    """A node's last transaction: the cluster id and the sequence number."""

    cluster: str
    number: int

    def __str__(self) -> str:
        return f"{self.cluster}:{self.number}"

    @property
    def known(self) -> bool:
        """Whether this is a valid position."""
        return self.cluster != NOBODY and self.number >= 0


@dataclass(frozen=True)
class View:
    """The last primary component, as recorded by one of its members."""

    id: str
    own: str
    members: tuple[str, ...]


@dataclass(frozen=True)
class NodeFacts:
    """The state that a node publishes about itself."""

    server: Server
    data: Data
    position: Position | None = None
    """The recovered position if the server is down, else the last committed one."""
    epoch: int = 0
    """The epoch in which this data was last in sync; stored in the data directory."""
    alone: bool = False
    """The node was the only member of the last primary component."""
    view: View | None = None
    """The last primary component that included this node; also set while the server runs."""
    group: tuple[str, ...] = ()
    """The names of its component's members, while the server runs.

    Without quorum, only its own name and the number of other members are known.
    """
    joins: int = 0
    """The epoch that it last tried to join; 0 while it is starting with a full copy."""
    writable: bool = False
    """The server accepts client writes."""
    free: int = 0
    """Free bytes on the data's file system."""
    size: int = 0
    """The size of the data in bytes."""
    version: str = ""
    """The database server's version."""
    note: str = ""
    """A message for operators, such as why the data is torn or how the last start failed."""
    patience: float = 0.0
    """Seconds to wait for a node that may have newer data; 0 waits for an operator."""
    failed_starts: int = 0
    """How many times in a row the server exited before it was synced."""

    @property
    def cannot_start(self) -> bool:
        """Whether another start with the same files is unlikely to succeed."""
        return self.failed_starts >= MAX_FAILED_STARTS


@dataclass(frozen=True)
class History:
    """The cluster's bootstrap history. A seed records its epoch before starting the server."""

    epoch: int
    cluster: str
    """The cluster id in all of its positions; empty until the first server runs."""
    starts: tuple[int, ...]
    """The sequence numbers at which the recent epochs began, the current one last."""
    seed: str
    """The node that bootstrapped the current epoch."""
    opened: int = 0
    """The last epoch in which clients could write. Data from before it is outdated."""
    writers: tuple[str, ...] = ()
    """That epoch's writers, the current one first. They have every acknowledged write."""

    @property
    def start(self) -> int:
        """The sequence number at which the current epoch began."""
        return self.starts[-1]

    def end_of(self, epoch: int) -> int:
        """Return an earlier epoch's last seqno that the cluster kept, or -1 if unknown.

        An epoch whose seed died between recording and starting it has no data, and a later epoch
        may have begun lower. So the lowest later start counts.
        """
        place = len(self.starts) - (self.epoch - epoch)
        return min(self.starts[place:]) if place >= 0 else -1

    def begin(self, seed: str, start: int) -> History:
        """Return the history with a new epoch, whose `seed` has transactions up to `start`."""
        starts = (*self.starts, start)[-EPOCHS_KEPT:]
        return replace(self, epoch=self.epoch + 1, starts=starts, seed=seed)


def release(version: str) -> tuple[int, ...]:
    """Return the major and minor version, which determine data compatibility."""
    return tuple(int(part) for part in version.split("-")[0].split(".")[:2] if part.isdigit())


def dump(value: NodeFacts | History) -> bytes:
    """Serialize a record as JSON."""
    return json.dumps({"schema": SCHEMA, **asdict(value)}, separators=(",", ":")).encode()


def load_facts(content: bytes) -> NodeFacts:
    """Parse a node's record. Raises `Unreadable`."""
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
    """Parse the history record. Raises `Unreadable`."""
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
    """Drop the fields that only a newer version knows."""
    return {field.name: body[field.name] for field in fields(kind) if field.name in body}


def recovered(output: bytes) -> Position | None:
    """Parse the last position in the output of `mariadbd --wsrep-recover`."""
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
    """Parse grastate.dat. Return None if it is truncated, which Galera would not reject."""
    lines = _pairs(text)
    if "uuid" not in lines or not re.fullmatch(r"-?\d+", lines.get("seqno", "")):
        return None
    alone = lines.get("safe_to_bootstrap") == "1"
    return SavedState(lines["uuid"].lower(), int(lines["seqno"]), alone)


def saved_view(text: str) -> View | None:
    """Parse gvwstate.dat. Return None if it is truncated, which Galera allows."""
    lines = _pairs(text)
    members = re.findall(r"^member: *([0-9a-fA-F-]+)", text, re.MULTILINE)
    if not members or "my_uuid" not in lines or "view_id" not in lines or "#vwend" not in text:
        return None
    return View(lines["view_id"], lines["my_uuid"], tuple(sorted(members)))


def _pairs(text: str) -> dict[str, str]:
    """Parse `name: value` lines. Galera pads its files with spaces and NUL bytes."""
    found = (line.strip(" \0\r").partition(":") for line in text.splitlines())
    return {name.strip(): value.strip(" \0") for name, colon, value in found if colon}
