"""An environment's record in Consul."""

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
    """An environment's definition and state. Times are Unix time.

    `images` holds the per-image fields of Nova's create request, assigned to the VMs round-robin;
    `server` holds the common fields. `count` is the last size reached, `wanted` a size requested by
    an alert rule, and `scaled` the time when the last change started or finished.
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
    """The id of the last operation that scaled the environment successfully."""
    removing: bool = False

    def is_over(self, now: float) -> bool:
        """Return whether the environment has expired or is marked for removal."""
        return self.removing or now >= self.expires

    @property
    def project(self) -> str:
        """The name of the environment's Keystone project."""
        return PROJECT_PREFIX + self.name

    @property
    def label(self) -> str:
        """A unique label: the project's tag, and the name of the flavor and keypair."""
        return f"bob-env-{self.id}"

    def vm_name(self, number: int) -> str:
        """Return the name of the VM with this number, counting from 1."""
        return f"{self.name}-{number}"


def read(consul: Consul, name: str, ident: str = "") -> Environment | None:
    """Read an environment; return None if it is missing or its id is not the given `ident`."""
    entry = consul.kv.get(ENVIRONMENTS + name, consistent=True)
    found = Environment.model_validate_json(entry.value) if entry else None
    return found if found and ident in ("", found.id) else None


def listed(consul: Consul) -> list[Environment]:
    """List the environments, sorted by name."""
    return [Environment.model_validate_json(each.value) for each in consul.kv.list(ENVIRONMENTS)]


def find(consul: Consul, name: str) -> Environment:
    """Return the environment with this name, or raise `UsageError`."""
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
