"""The server groups of `--apart` and `--together`, which Nova also applies when VMs move.

Affinity is soft: with the hard policy, Nova would refuse to evacuate or live-migrate the group.
"""

from __future__ import annotations

from typing import Any

from bob.cloud.defaults import Cloud
from bob.errors import Permanent, UsageError
from bob.machine.caching import Say

POLICY, TOGETHER = "anti-affinity", "soft-affinity"


def find(cloud: Cloud, name: str, policy: str = POLICY) -> Any:
    """Return the project's group `name`, or None.

    Raises `UsageError` if the name is ambiguous or the group has another policy.
    """
    found = [each for each in cloud.compute.server_groups() if each.name == name]
    if found and (len(found) > 1 or found[0].policy != policy):
        raise UsageError(
            f"the server group {name} exists twice, or without the policy {policy}",
            cure="Choose another name for the group.",
        )
    return found[0] if found else None


def check(cloud: Cloud, name: str, more: int, hosts: int, warn: Say) -> None:
    """Raise `Permanent` if there are too few hosts to add `more` VMs to the group."""
    members = more + (len(group.member_ids) if (group := find(cloud, name)) else 0)
    if members > hosts:
        raise Permanent(
            f"the group {name} would have {members} VMs, but there are {hosts} hosts",
            cure="Start fewer, or add a host: bob add-node",
        )
    if members == hosts > 1:
        warn(
            f"every host now has a VM of the group {name}, so none of them can be evacuated or "
            "migrated for maintenance"
        )


def ensure(cloud: Cloud, name: str, policy: str = POLICY) -> str:
    """Return the group's id, creating the group if needed."""
    return str(
        (
            find(cloud, name, policy) or cloud.compute.create_server_group(name=name, policy=policy)
        ).id
    )
