"""Power, migration, snapshots and deletion of a vCenter's VMs. All raise `BobError`."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any
from urllib.parse import unquote

from pyVmomi import vim

from bob.diskimages import vcenter
from bob.diskimages.vcenter import Vcenter
from bob.errors import Permanent, UsageError
from bob.vmware import items, sense
from bob.waiting import wait_for

TASK_SECONDS, SHUTDOWN_SECONDS = 7000.0, 300.0
ON, OFF = "poweredOn", "poweredOff"


def finish(task: Any) -> Any:
    """Wait for a vSphere task, and return its result or raise its fault."""
    info = wait_for(
        lambda: found if (found := task.info).state in ("success", "error") else None,
        what="the end of vCenter's task",
        deadline=TASK_SECONDS,
        interval=0.1,
        longest=5,
        cure="It may still succeed: see Recent Tasks in the vSphere Client.",
    )
    if info.error:
        raise info.error
    return info.result


def relocation(server: Vcenter, host: str, datastore: str) -> Any:
    """Return a `RelocateSpec` for a host or cluster, and a datastore; either may be ""."""
    known, spec = sense.inventory(server), vim.vm.RelocateSpec()
    if host:
        found = items.find(known, host, items.HOST, items.CLUSTER)
        if found.kind == items.HOST:
            spec.host = server.managed(vim.HostSystem, found.id)
        owner: Any = (
            spec.host.parent if spec.host else server.managed(vim.ClusterComputeResource, found.id)
        )
        spec.pool = owner.resourcePool
    if datastore:
        store = items.find(known, datastore, items.DATASTORE)
        spec.datastore = server.managed(vim.Datastore, store.id)
    return spec


class Machine:
    """A VM, by its id and the name under which the user saw it."""

    def __init__(self, server: Vcenter, ident: str, name: str) -> None:
        self._server, self._name = server, name
        self._vm = server.managed(vim.VirtualMachine, ident)
        if (actual := unquote(self._vm.name)) != name:
            raise UsageError(
                f"{ident} is named {actual!r}, not {name!r}", cure="List the VMs again."
            )

    @property
    def _state(self) -> str:
        return str(vcenter.read(self._vm, vcenter.STATE))

    def start(self) -> None:
        """Power it on, or resume it."""
        if self._state != ON:
            finish(self._vm.PowerOnVM_Task())

    def stop(self, *, hard: bool) -> None:
        """Shut the guest down. The power is cut only with `hard`."""
        if self._state == OFF:
            return
        if hard:
            finish(self._vm.PowerOffVM_Task())
            return
        self._ask_guest(self._vm.ShutdownGuest)
        wait_for(
            lambda: self._state == OFF,
            what=f"the shutdown of {self._name}",
            deadline=SHUTDOWN_SECONDS,
            interval=1,
            cure="To cut its power, add --hard.",
        )

    def restart(self, *, hard: bool) -> None:
        """Reboot the guest, or reset it."""
        if hard:
            finish(self._vm.ResetVM_Task())
        else:
            self._ask_guest(self._vm.RebootGuest)

    def suspend(self) -> None:
        """Save its memory to the datastore, and halt it."""
        if self._state != items.SUSPENDED:
            finish(self._vm.SuspendVM_Task())

    def migrate(self, host: str, datastore: str) -> None:
        """Move it to another host or datastore. Within its cluster it keeps its resource pool."""
        spec = relocation(self._server, host, datastore)
        if spec.pool and (own := self._vm.resourcePool) and own.owner == spec.pool.owner:
            spec.pool = own
        finish(self._vm.RelocateVM_Task(spec))

    def snapshot(self, snapshot: str, *, memory: bool) -> None:
        """Take a snapshot. vSphere would allow a name twice."""
        if any(unquote(each.name) == snapshot for each in vcenter.snapshots(self._vm)):
            raise UsageError(f"the snapshot {snapshot!r} exists", cure="Choose another name.")
        finish(self._vm.CreateSnapshot_Task(escaped(snapshot), "", memory, False))

    def revert(self, snapshot: str) -> None:
        """Return to a snapshot."""
        finish(vcenter.snapshot_of(self._vm, snapshot).RevertToSnapshot_Task())

    def delete_snapshot(self, snapshot: str) -> None:
        """Delete a snapshot, and keep its children."""
        finish(vcenter.snapshot_of(self._vm, snapshot).RemoveSnapshot_Task(False))

    def rm(self) -> None:
        """Delete it with its disks, if it is powered off."""
        if self._state != OFF:
            raise UsageError(f"{self._name} is not powered off", cure="Stop it first.")
        finish(self._vm.Destroy_Task())

    def _ask_guest(self, request: Callable[[], object]) -> None:
        try:
            request()
        except (vim.fault.ToolsUnavailable, vim.fault.InvalidPowerState):
            problem = f"VMware Tools is not running in {self._name}"
            raise Permanent(problem, cure="Start it, or add --hard.") from None


def escaped(name: str) -> str:
    """Escape a name as vSphere requires."""
    return name.replace("%", "%25").replace("/", "%2f").replace("\\", "%5c")
