"""The registered vCenters, with their logins."""

from __future__ import annotations

import json
from contextlib import AbstractContextManager
from dataclasses import asdict, dataclass, field
from typing import TYPE_CHECKING

from bob.clients.consul import Consul
from bob.errors import UsageError
from bob.keys import VCENTERS

if TYPE_CHECKING:
    from bob.diskimages.vcenter import Vcenter


@dataclass(frozen=True)
class Registration:
    """A vCenter. `url` is like vcenter://USER@HOST."""

    name: str
    url: str
    password: str = field(repr=False)
    thumbprint: str = ""

    def connect(self) -> AbstractContextManager[Vcenter]:
        """Log in for the length of a block. Raises `BobError`."""
        from bob.diskimages import vcenter

        return vcenter.connected(vcenter.Address.parse(self.url), self.password, self.thumbprint)


def store(consul: Consul, registration: Registration) -> None:
    """Add or replace a registration."""
    consul.kv.put(VCENTERS + registration.name, json.dumps(asdict(registration)))


def names(consul: Consul) -> list[str]:
    """List the registered vCenters."""
    return sorted(key.removeprefix(VCENTERS) for key in consul.kv.keys(VCENTERS))


def find(consul: Consul, name: str = "") -> Registration:
    """Return the named vCenter, or the only one. Raises `UsageError`."""
    known = {each.key.removeprefix(VCENTERS): each for each in consul.kv.list(VCENTERS)}
    if not known:
        cure = "Add one: bob vmware register NAME vcenter://USER@HOST"
        raise UsageError("no vCenter is registered", cure=cure)
    if (name := name or (next(iter(known)) if len(known) == 1 else "")) not in known:
        problem = f"there is no vCenter {name!r}" if name else "several vCenters are registered"
        raise UsageError(problem, cure=f"Choose one with --vcenter: {', '.join(known)}")
    return Registration(**known[name].json())
