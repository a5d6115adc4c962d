"""Host groups, and the hosts that they allow a VM.

A group is a Nova aggregate whose hosts have a Placement trait. A VM is bound to it by a flavor that
requires the trait, and a project by the aggregate's `filter_tenant_id` keys.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from bob.clients.openstack import COMPUTE, Client, Json
from bob.errors import UsageError
from computeha.evacuation.nova import host_name

NAME = re.compile(r"[a-z][a-z0-9-]{0,39}")
MARK, TENANT = "bob_host_group", "filter_tenant_id"
TRAIT = "CUSTOM_HOST_GROUP_"
SPEC = f"trait:{TRAIT}"
ANY = "any"


@dataclass(frozen=True)
class HostGroup:
    """A named set of hosts. The VMs of its `projects` (ids) run only there."""

    name: str
    hosts: tuple[str, ...]
    projects: tuple[str, ...] = ()


def trait(name: str) -> str:
    """Return a group's trait. Raises `UsageError` for an invalid name."""
    if not NAME.fullmatch(name) or name == ANY:
        cure = f"Use up to 40 lowercase letters, digits and hyphens, but not {ANY!r}."
        raise UsageError(f"{name!r} is not a valid name for a host group", cure=cure)
    return TRAIT + name.upper().replace("-", "_")


def specs(name: str) -> dict[str, str]:
    """Return the flavor extra specs that bind a VM to a group; none for "" and `ANY`."""
    return {} if name in ("", ANY) else {f"trait:{trait(name)}": "required"}


def named_in(extra_specs: Mapping[str, str] | None) -> str:
    """Return the group that a flavor's extra specs require, or ""."""
    keys = (key for key, value in (extra_specs or {}).items() if value == "required")
    return next((k[len(SPEC) :].lower().replace("_", "-") for k in keys if k.startswith(SPEC)), "")


def of_aggregates(aggregates: Iterable[Json]) -> list[HostGroup]:
    """Return the host groups among Nova's aggregates, sorted by name."""
    return [
        HostGroup(
            each["name"],
            tuple(sorted(map(host_name, each["hosts"]))),
            tuple(sorted(v for key, v in each["metadata"].items() if key.startswith(TENANT))),
        )
        for each in sorted(aggregates, key=lambda each: each["name"])
        if MARK in each["metadata"]
    ]


def read(api: Client) -> list[HostGroup]:
    """List the host groups."""
    return of_aggregates(api.listed(COMPUTE, "/os-aggregates", "aggregates"))


def require(groups: Sequence[HostGroup], name: str) -> None:
    """Raise `UsageError` unless the group exists."""
    if name not in (names := [each.name for each in groups]):
        cure = f"Available: {', '.join(names) or 'none'}. See: bob host-group --help"
        raise UsageError(f"there is no host group {name}", cure=cure)


def allowed(groups: Sequence[HostGroup], project: str, name: str) -> frozenset[str] | None:
    """Return the hosts for a project's VM that is bound to the group `name`, or None for all."""
    of_project = [each.hosts for each in groups if project in each.projects]
    hosts = frozenset[str]().union(*of_project) if of_project else None
    if not name:
        return hosts
    own = frozenset(host for each in groups if each.name == name for host in each.hosts)
    return own if hosts is None else own & hosts
