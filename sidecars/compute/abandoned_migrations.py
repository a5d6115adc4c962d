"""Lets the target finish or roll back a live migration that its source has abandoned.

Only the source's nova-compute records the outcome. If it fails after the switchover, the VM runs on
the target while Nova has it on the source. If it fails earlier, the VM's allocation stays on the
target, and the VM can never be live-migrated again. If the target's nova-compute fails after the
switchover, the source puts the running VM in ERROR and leaves its own port bindings.
"""

from __future__ import annotations

import enum
import logging
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from sidecars.compute import attachments, double_starts, lookups
from sidecars.compute.double_starts import UNFINISHED, UNRESOLVED

MIGRATING, COMPLETED, FAILED, INCOMING = "migrating", "completed", "failed", "incoming"
ERROR = "error"
HA_LOCK = "bob: it "  # how compute HA's reasons for a lock begin
POLL_SECONDS, RETRY_SECONDS = 5.0, 60.0
GRACE_SECONDS = 120.0  # for the last steps of a source that is up
LOG = logging.getLogger(__name__)


class Step(enum.Enum):
    """What the target does next."""

    WAIT = enum.auto()
    TAKE_OVER = enum.auto()
    SETTLE = enum.auto()
    STOP = enum.auto()


@dataclass(frozen=True)
class Facts:
    """The state of one live migration.

    - `on_source`: Nova has the VM on the source, and no later move exists.
    - `guest`: its `vm_state` on this host, `INCOMING` before the switchover, "" without a process.
    - `idle_seconds`: how long the VM has had no task.
    - `status_is_new`: it has changed since the last poll. The source saves the VM's state after it.
    """

    status: str
    task: str | None
    on_source: bool
    guest: str
    source_up: bool
    idle_seconds: float = 0.0
    status_is_new: bool = False


def decide(facts: Facts) -> Step:
    """Choose the next step. A source that is still at work is never overtaken. Pure."""
    if facts.status == COMPLETED:
        return Step.STOP
    if facts.on_source and facts.guest:
        abandoned = facts.task is None or (facts.task == MIGRATING and not facts.source_up)
        return Step.TAKE_OVER if abandoned and facts.guest != INCOMING else Step.WAIT
    at_work = facts.status in UNFINISHED and facts.source_up and facts.idle_seconds < GRACE_SECONDS
    return Step.WAIT if facts.task or at_work or facts.status_is_new else Step.SETTLE


@dataclass(frozen=True)
class Nova:
    """The parts of Nova that its compute manager does not expose.

    - `instance`: reads a VM by context and id; None if it is deleted.
    - `guest`: the value of `Facts.guest`, by manager and id.
    - `resources`: what a VM's flavor takes in Placement.
    - `mend_volumes`: deletes the other host's volume attachments, by manager, context and VM.
    """

    peers: double_starts.Peers
    context: Callable[[], Any]
    instance: Callable[[Any, str], Any]
    guest: Callable[[Any, str], str]
    resources: Callable[[Any], Mapping[str, int]]
    mend_volumes: Callable[[Any, Any, Any], None]


class Watch:
    """Follows one incoming live migration until it has ended."""

    def __init__(self, nova: Nova, manager: Any, migration: Any) -> None:
        self._nova, self._manager, self._context = nova, manager, nova.context()
        self._uuid, self._vm = migration.uuid, migration.instance_uuid
        self._busy_at, self._status = time.monotonic(), ""

    def run(self) -> None:
        """Poll until nothing is left to do. Errors back off; every step can be repeated.

        There is no deadline: giving up would leave a running VM unrecorded.
        """
        pause = POLL_SECONDS
        while True:
            time.sleep(pause)
            try:
                if self._poll():
                    return
                pause = POLL_SECONDS
            except Exception as error:
                pause = min(2 * pause, RETRY_SECONDS)
                LOG.warning("Cannot check the live migration of %s: %s", self._vm, error)

    def _poll(self) -> bool:
        nova, manager, context = self._nova, self._manager, self._context
        if (instance := nova.instance(context, self._vm)) is None:
            self._release()
            return True
        moves = list(nova.peers.migrations(context, self._vm))
        migration = next((each for each in moves if each.uuid == self._uuid), None)
        if migration is None or migration.dest_compute not in (None, manager.host):
            return True  # the scheduler chose another target
        source, is_last = migration.source_compute, all(e.id <= migration.id for e in moves)
        if instance.task_state:
            self._busy_at = time.monotonic()
        facts = Facts(
            migration.status,
            instance.task_state,
            on_source=is_last and instance.host == source,
            guest=nova.guest(manager, self._vm),
            source_up=nova.peers.is_up(context, source),
            idle_seconds=time.monotonic() - self._busy_at,
            status_is_new=migration.status != self._status,
        )
        step, self._status = decide(facts), migration.status
        if step is Step.TAKE_OVER and not nova.peers.runs(manager, context, source, self._vm):
            self._take_over(instance, migration, facts.guest)
        elif step is Step.SETTLE:
            self._settle(instance, migration, is_last=is_last)
        return step in (Step.SETTLE, Step.STOP)

    def _take_over(self, instance: Any, migration: Any, state: str) -> None:
        LOG.warning("Finishing the live migration of %s for %s", self._vm, instance.host)
        seen = instance.task_state
        instance.task_state, instance.vm_state = MIGRATING, state
        instance.save(expected_task_state=[seen])
        self._manager.network_api.migrate_instance_start(self._context, instance, migration)
        self._manager.post_live_migration_at_destination(self._context, instance, False)

    def _settle(self, instance: Any, migration: Any, *, is_last: bool) -> None:
        moved = is_last and instance.host == self._manager.host
        placement = self._manager.reportclient
        if held := placement.get_allocs_for_consumer(self._context, self._uuid)["allocations"]:
            LOG.warning("Correcting the allocations of %s after its live migration", self._vm)
            if is_last and instance.host == migration.source_compute:
                placement.move_allocations(self._context, self._uuid, self._vm)
            elif not moved and instance.host and len(held) == 1:  # else it also has devices
                self._reallocate(instance)
            self._release()
        if moved:
            self._unlock(instance)
        if migration.status in UNRESOLVED:
            if moved:
                self._complete(instance, migration)
            if is_last:  # an evacuation deletes leftover attachments itself
                self._nova.mend_volumes(self._manager, self._context, instance)
            migration.status = COMPLETED if moved else FAILED
            migration.save()

    def _complete(self, instance: Any, migration: Any) -> None:
        """Repeat the target's last steps for a VM that Nova already has here, and clear ERROR."""
        network, context = self._manager.network_api, self._context
        network.migrate_instance_start(context, instance, migration)
        network.migrate_instance_finish(context, instance, migration, provider_mappings=None)
        network.setup_networks_on_host(context, instance, migration.source_compute, teardown=True)
        network.get_instance_nw_info(context, instance)  # refreshes Nova's cache
        state = self._nova.guest(self._manager, self._vm)
        if instance.vm_state == ERROR and state not in ("", INCOMING):
            LOG.warning("Clearing the error of %s, which runs after its live migration", self._vm)
            instance.vm_state = state
            instance.power_state = self._manager._get_power_state(instance)
            instance.save(expected_task_state=[None])

    def _reallocate(self, instance: Any) -> None:
        """Limit a VM's allocation to its host: an evacuation adds to the claim on this one."""
        placement = self._manager.reportclient
        node = self._manager._get_compute_info(self._context, instance.host).uuid
        claim = placement.get_allocs_for_consumer(self._context, self._vm)
        claim["allocations"] = {node: {"resources": self._nova.resources(instance)}}
        if not placement.put_allocations(self._context, self._vm, claim):
            raise RuntimeError("Placement has refused its allocation")

    def _release(self) -> None:
        self._manager.reportclient.delete_allocation_for_instance(
            self._context, self._uuid, consumer_type="migration", force=False
        )

    def _unlock(self, instance: Any) -> None:
        if instance.system_metadata.get("locked_reason", "").startswith(HA_LOCK):
            instance.locked, instance.locked_by = False, None
            del instance.system_metadata["locked_reason"]
            instance.save()


def watch_incoming(
    manager: Any, watch: Callable[[Any, Any], None], pending: Callable[[str], list[Any]]
) -> None:
    """Patch `ComputeManager` to call `watch(manager, migration)` for each incoming migration.

    `pending` lists those to a host that may need it when nova-compute starts.
    """
    check, start = manager.check_can_live_migrate_destination, manager.post_start_hook

    def checking(self: Any, *args: Any, **named: Any) -> Any:
        watch(self, named["migration"])
        return check(self, *args, **named)

    def starting(self: Any) -> None:
        start(self)
        for each in pending(self.host):
            watch(self, each)

    manager.check_can_live_migrate_destination, manager.post_start_hook = checking, starting


def finish_once(manager: Any) -> None:
    """Patch `ComputeManager` to accept a late source's request, which would put the VM in ERROR."""
    finish = manager.post_live_migration_at_destination

    def finishing(self: Any, context: Any, instance: Any, block_migration: bool) -> None:
        if instance.get_by_uuid(context, instance.uuid, expected_attrs=[]).host != self.host:
            finish(self, context, instance, block_migration)

    manager.post_live_migration_at_destination = finishing


def install() -> None:
    """Patch Nova. Call this before nova-compute starts."""
    import libvirt
    from nova import exception, objects, utils
    from nova.compute.manager import ComputeManager
    from nova.context import get_admin_context
    from nova.scheduler.utils import resources_from_flavor

    def instance(context: Any, vm: str) -> Any:
        try:
            return objects.Instance.get_by_uuid(context, vm)
        except exception.InstanceNotFound:
            return None

    def guest_state(manager: Any, vm: str) -> str:
        if (guest := lookups.guest(manager, vm)) is None:
            return ""
        state, reason = guest._domain.state()
        if (state, reason) == (libvirt.VIR_DOMAIN_PAUSED, libvirt.VIR_DOMAIN_PAUSED_USER):
            return "paused"
        return "active" if state == libvirt.VIR_DOMAIN_RUNNING else INCOMING

    def pending(host: str) -> list[Any]:
        wanted = {"host": host, "migration_type": double_starts.LIVE}
        found = objects.MigrationList.get_by_filters(
            get_admin_context(), wanted | {"status": [*UNRESOLVED]}
        )
        return [each for each in found if each.dest_compute == host]

    nova = Nova(
        double_starts.nova_peers(),
        get_admin_context,
        instance,
        guest_state,
        lambda vm: resources_from_flavor(vm, vm.flavor),
        attachments.keep_those_of_its_host,
    )
    finish_once(ComputeManager)
    watch_incoming(ComputeManager, lambda *args: utils.spawn(Watch(nova, *args).run), pending)
