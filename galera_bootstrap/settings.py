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
    """This node's settings from its Nomad job."""

    name: str
    members: dict[str, str]
    """Addresses by node; "" if an address is no longer known."""
    cluster: str
    consul: str
    token: Path
    certificate: Path
    """The certificate and key with which the nodes authenticate each other."""
    ca: Path
    folder: Path
    aside: Path
    port: int
    health_port: int
    databases: Path
    """SQL that creates other services' databases and users; it changes at run time."""
    cache: int
    patience: float
    """As in `NodeFacts`."""

    @classmethod
    def read(cls, path: Path) -> Settings:
        """Load the settings from a file. Raises `InvalidSettings`."""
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
    """Fill in missing member addresses from the cache in `file`, and update the cache.

    After all Consul servers have been down, Consul forgets the nodes that do not return with them.
    One of those may have accepted the last writes, so it must still be waited for.
    """
    try:
        before = json.loads(file.read_text(encoding="utf-8"))
    except (OSError, ValueError):
        before = {}
    found = {name: address or str(before.get(name, "")) for name, address in members.items()}
    if found != before:
        with contextlib.suppress(OSError):  # a full disk must not stop the database
            write_durably(file, json.dumps(found))
    return found
