"""An environment as Consul has it."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from pydantic import BaseModel, ConfigDict

from bob.clients.consul import Consul, KvEntry
from bob.errors import UsageError
from bob.keys import ENVIRONMENTS
from bob.state.cluster_records import ClusterRecords

NAME = r"[a-z](?:[a-z0-9-]{0,38}[a-z0-9])?"
MOST = 100  # VMs
LONGEST = "90d"
PROJECT_PREFIX = "env-"


class Environment(BaseModel):
    """Times are Unix times.

    `images` has the fields of Nova's create request that differ by image; the VMs take them in
    turn. `server` has the common ones. `count` is the last size that was reached, `wanted` one that
    an alert rule asks for, and `scaled` when the last change began or ended.
    """

    model_config = ConfigDict(frozen=True, extra="allow")

    name: str
    id: str
    expires: float
    images: tuple[dict[str, Any], ...]
    server: dict[str, Any]
    flavor: dict[str, int]
    public_key: str
    ports: tuple[int, ...] = ()
    count: int = 0
    wanted: int | None = None
    scaled: float = 0.0
    operation: str = ""
    """The last one that scaled it successfully."""
    removing: bool = False

    def is_over(self, now: float) -> bool:
        """Whether the robot has to remove it."""
        return self.removing or now >= self.expires

    @property
    def project(self) -> str:
        """Its name in Keystone."""
        return PROJECT_PREFIX + self.name

    @property
    def label(self) -> str:
        """The tag of its project, and the name of its flavor and keypair: no other has it."""
        return f"bob-env-{self.id}"

    def vm_name(self, number: int) -> str:
        """Numbers start at 1."""
        return f"{self.name}-{number}"


def read(consul: Consul, name: str, ident: str = "") -> Environment | None:
    """None if there is none, or if a later one has taken the name of `ident`."""
    entry = consul.kv.get(ENVIRONMENTS + name, consistent=True)
    found = Environment.model_validate_json(entry.value) if entry else None
    return found if found and ident in ("", found.id) else None


def listed(consul: Consul) -> list[Environment]:
    """Ordered by name."""
    return [Environment.model_validate_json(each.value) for each in consul.kv.list(ENVIRONMENTS)]


def find(consul: Consul, name: str) -> Environment:
    """Raises `UsageError`."""
    known = {each.name: each for each in listed(consul)}
    if name not in known:
        raise UsageError(
            f"there is no environment {name!r}", cure=f"Available: {', '.join(known) or 'none'}."
        )
    return known[name]


def update(
    records: ClusterRecords, known: Environment, changes: Callable[[Environment], dict[str, Any]]
) -> None:
    """Change fields with compare-and-set, unless the environment is gone."""

    def changed(entry: KvEntry | None) -> bytes | str | None:
        if entry is None:
            return None
        now = Environment.model_validate_json(entry.value)
        return now.model_copy(update=changes(now) if now.id == known.id else {}).model_dump_json()

    records.change(ENVIRONMENTS + known.name, changed)
