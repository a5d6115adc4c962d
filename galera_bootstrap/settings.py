"""The settings of a database node, as its job renders them."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from sidecars.runtime.files import write_durably
from sidecars.runtime.settings import load

ADDRESSES = "addresses.json"


@dataclass(frozen=True)
class Settings:
    """What the job says of this node."""

    name: str
    members: dict[str, str]
    """Addresses by node; "" for one that nobody knows any more."""
    cluster: str
    consul: str
    token: Path
    certificate: Path
    """With its key. The nodes accept each other by it."""
    ca: Path
    folder: Path
    aside: Path
    port: int
    health_port: int
    databases: Path
    """SQL that makes databases and users of other services; it changes while the server runs."""
    cache: int
    patience: float
    """As in `NodeFacts`."""

    @classmethod
    def read(cls, path: Path) -> Settings:
        """From a file. Raises `InvalidSettings`."""
        return load(path, cls._parse)

    @classmethod
    def _parse(cls, body: dict[str, Any]) -> Settings:
        members = remembered(Path(body["aside"]) / ADDRESSES, body["members"])
        made = cls(
            name=body["name"],
            members=members,
            cluster=body["cluster"],
            consul=body["consul"],
            token=Path(body["token"]),
            certificate=Path(body["certificate"]),
            ca=Path(body["ca"]),
            folder=Path(body["folder"]),
            aside=Path(body["aside"]),
            port=int(body["port"]),
            health_port=int(body["health_port"]),
            databases=Path(body["databases"]),
            cache=int(body["cache"]),
            patience=60 * float(body["wait_minutes"]),
        )
        if not members.get(made.name):
            raise ValueError(f"{made.name} is not one of the members {', '.join(members)}")
        return made


def remembered(file: Path, members: Mapping[str, str]) -> dict[str, str]:
    """Members with the addresses that they had last.

    When all servers of Consul were off, it forgets the nodes that do not come back with them. One
    of these may have taken the last writes, so it has to be waited for all the same.
    """
    try:
        before = json.loads(file.read_text(encoding="utf-8"))
    except (OSError, ValueError):
        before = {}
    found = {name: address or str(before.get(name, "")) for name, address in members.items()}
    if found != before:
        with contextlib.suppress(OSError):  # a full disk must not keep the data from serving
            write_durably(file, json.dumps(found))
    return found
