"""Which VMs an environment lacks, and what size an alert rule asks for. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from bob.environments.record import Environment

NUMBER = "bob-env-number"  # metadata; VMs without it were added by hand and are not scaled
Server = Mapping[str, Any]


def differences(servers: Iterable[Server], count: int) -> tuple[list[int], list[Server]]:
    """Return the VM numbers to create and the VMs to delete. Of duplicates, the oldest stays."""
    missing, surplus = set(range(1, count + 1)), []
    for server in sorted(servers, key=lambda each: (each["created"], each["id"])):
        if (text := server["metadata"].get(NUMBER, "")).isdecimal():
            if int(text) in missing and not never_started(server):
                missing.remove(int(text))
            else:
                surplus.append(server)
    return sorted(missing), surplus


def never_started(server: Server) -> bool:
    """Return whether the VM's creation failed, in which case it holds no data."""
    return server["status"] == "ERROR" and not server.get("OS-SRV-USG:launched_at")


def scaled(known: Environment, by: int, bound: int, cooldown: float, now: float) -> int | None:
    """Return the VM count after scaling `by`, clamped to `bound`; None for no change."""
    if known.removing or known.wanted is not None or now - known.scaled < cooldown:
        return None
    wanted = min(known.count + by, bound) if by > 0 else max(known.count + by, bound)
    return wanted if (wanted - known.count) * by > 0 else None
