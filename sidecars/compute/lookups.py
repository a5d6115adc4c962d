"""Lookups that several patches of nova-compute share."""

from __future__ import annotations

from typing import Any


def migrations(context: Any, vm: str) -> Any:
    """Return Nova's records of a VM's moves."""
    from nova import objects

    return objects.MigrationList.get_by_filters(context, {"instance_uuid": vm})


def guest(manager: Any, vm: str) -> Any:
    """Return libvirt's guest for a VM, or None if it has no process on this host."""
    running = manager.driver._host.list_guests(only_running=True)
    return next((each for each in running if each.uuid == vm), None)
