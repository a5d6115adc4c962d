"""Refuses to start a VM that an unfinished move may have left running on another host.

Nova records a move only after the VM runs on its target. If the source fails in between, it would
start a second copy on the same disks: at its next start, or for a reboot. So it asks the target.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from itertools import takewhile
from typing import Any

from sidecars.compute import lookups

LIVE = "live-migration"
ROLLED_BACK = ("failed", "cancelled")
UNFINISHED = ("accepted", "queued", "preparing", "running")
UNRESOLVED = (*UNFINISHED, "error")
ANSWER_SECONDS = 10
LOG = logging.getLogger(__name__)


@dataclass(frozen=True)
class Peers:
    """Asks other hosts. Each function takes a context, and a VM's id or a host.

    `is_fenced`: the host is forced down in Nova, or removed.
    """

    migrations: Callable[[Any, str], Iterable[Any]]
    is_up: Callable[[Any, str], bool]
    is_fenced: Callable[[Any, str], bool]

    def runs(self, manager: Any, context: Any, host: str, vm: str) -> bool | None:
        """Return whether a host has a process for the VM, or None if it does not answer."""
        try:
            if not self.is_up(context, host):
                return None
            client = manager.compute_rpcapi.router.client(context)
            call = client.prepare(server=host, version="6.0", timeout=ANSWER_SECONDS).call
            return bool(call(context, "bob_runs_vm", vm=vm))
        except Exception as error:
            LOG.warning("Cannot ask %s whether it runs %s: %s", host, vm, error)
            return None

    def rival(self, manager: Any, context: Any, vm: str, *, requested: bool) -> str:
        """Return where else the VM may be running, as a clause, or "" if it can start here.

        A silent target may be dead for good, so it prevents a `requested` start only after an
        unresolved live migration, and only until it is fenced.
        """
        moves = departures(self.migrations(context, vm), manager.host)
        live = [each for each in moves if each.migration_type == LIVE]
        unresolved = {each.dest_compute for each in live if each.status in UNRESOLVED}
        for host in dict.fromkeys(each.dest_compute for each in moves):
            if runs := self.runs(manager, context, host, vm):
                return f"it is running on {host}"
            if runs is None and (
                not requested or (host in unresolved and not self.is_fenced(context, host))
            ):
                return f"it may be running on {host}, whose nova-compute does not answer"
        return ""


def departures(migrations: Iterable[Any], source: str) -> list[Any]:
    """Return the moves to other hosts since a VM came to `source`, unless rolled back. Pure."""
    newest_first = sorted(migrations, key=lambda each: -int(each.id))
    return [
        each
        for each in takewhile(lambda each: each.source_compute == source, newest_first)
        if each.dest_compute not in (None, source)
        and not (each.migration_type == LIVE and each.status in ROLLED_BACK)
    ]


def guard_starts(manager: Any, peers: Peers, refusal: Callable[[str], Exception]) -> None:
    """Patch the class `ComputeManager` to skip a resume, and raise `refusal` for other starts."""
    resume = manager._resume_guests_state

    def resuming(self: Any, context: Any, instance: Any, *rest: Any) -> None:
        if why := peers.rival(self, context, instance.uuid, requested=False):
            LOG.warning("Not resuming %s: %s", instance.uuid, why)
        else:
            resume(self, context, instance, *rest)

    def guarded(start: Callable[..., Any]) -> Callable[..., Any]:
        def starting(self: Any, context: Any, instance: Any, *rest: Any) -> Any:
            if why := peers.rival(self, context.elevated(), instance.uuid, requested=True):
                raise refusal(f"The VM cannot start on {self.host}: {why}")
            return start(self, context, instance, *rest)

        return starting

    manager._resume_guests_state = resuming
    manager._power_on = guarded(manager._power_on)
    manager._reboot_instance = guarded(manager._reboot_instance)


def nova_peers() -> Peers:
    """Return `Peers` that use Nova's records."""
    from nova import exception, objects, servicegroup

    def service(context: Any, host: str) -> Any:
        try:
            return objects.Service.get_by_compute_host(context, host)
        except exception.NotFound:
            return None

    def is_up(context: Any, host: str) -> bool:
        found = service(context, host)
        return found is not None and servicegroup.API().service_is_up(found)

    def is_fenced(context: Any, host: str) -> bool:
        found = service(context, host)
        return found is None or found.forced_down

    return Peers(lookups.migrations, is_up, is_fenced)


def install() -> None:
    """Patch Nova. Call this last, so that no other patch prepares a start that is refused."""
    from nova.compute.manager import ComputeManager
    from nova.exception import Invalid

    def runs_vm(self: Any, context: Any, vm: str) -> bool:
        return lookups.guest(self, vm) is not None

    ComputeManager.bob_runs_vm = runs_vm
    guard_starts(ComputeManager, nova_peers(), Invalid)
