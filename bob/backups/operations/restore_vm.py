"""Restores a `backup` of the VM `subject`: `in_place`, as a new VM `name`, or for `files`."""

from __future__ import annotations

from bob.backups import steps
from bob.backups.restoring import Create, Fetch, Finish, Start, Stop, Swap, SwapInPlace
from bob.backups.steps import OnTarget
from bob.operations.once import Once, run_task
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.state.view import ClusterView
from bob.waiting import Deadline


class InstallGuestfs(Once):
    """On the server that `files` names. The command reads the disks there, and deletes them."""

    name = "guestfs"
    title = "Install libguestfs on one server"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        names = ["python3-guestfs", "libguestfs-xfs"]
        run_task(context, context.request.params["files"], "packages", self.timeout, names=names)


class RestoreVm(OnTarget):
    """It only reads the target, so it does not wait for a backup."""

    name = "restore-vm"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (steps.RESTORES + request.params["subject"],)

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        if "files" in request.params:
            return (InstallGuestfs(), Fetch())
        if request.params.get("in_place"):
            return (Fetch(), Stop(), SwapInPlace(), Start(), Finish())
        return (Fetch(), Create(), Stop(), Swap(), Start(), Finish())


KIND = RestoreVm()
