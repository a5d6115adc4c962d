"""Restores a `backup` of the VM `subject`: `in_place`, as a new VM `name`, or for `files`."""

from __future__ import annotations

from bob.backups import packages, steps
from bob.backups.nbd_diffs import STAGING
from bob.backups.restoring import Create, Fetch, Finish, Start, Stop, Swap, SwapInPlace, staged
from bob.backups.steps import OnTarget
from bob.operations.once import Once, recall, run_task
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.state.view import ClusterView
from bob.waiting import Deadline

# The task and its timeout; libguestfs builds its appliance on first use.
FILES, OPEN_SECONDS = "backup-files", 1200.0


class InstallGuestfs(Once):
    """Installs libguestfs on the server named by `files`."""

    name = "guestfs"
    title = "Install libguestfs on one server"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        server, subject = (context.request.params[key] for key in ("files", "subject"))
        run_task(context, server, FILES, OPEN_SECONDS, action="prepare", subject=subject)
        run_task(context, server, "packages", self.timeout, names=list(packages.FILE_RESTORE))


class Serve(Once):
    """Starts the file server. Its host deletes the disks when the backup is closed."""

    name = "serve"
    title = "Mount the disks"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        params, disks = context.request.params, list(staged(context).values())
        if recall(context, "host"):
            disks = [str(STAGING / each.partition("/")[2]) for each in disks]
        args = {"subject": params["subject"], "backup": params["backup"], "disks": disks}
        args |= {"action": "open", "operation": context.operation.id}
        run_task(context, params["files"], FILES, OPEN_SECONDS, **args)


class RestoreVm(OnTarget):
    """The operation that restores a VM. Only reads the target, so backups do not block it."""

    name = "restore-vm"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (steps.RESTORES + request.params["subject"],)

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        if "files" in request.params:
            return (InstallGuestfs(), Fetch(), Serve())
        if request.params.get("in_place"):
            return (Fetch(), Stop(), SwapInPlace(), Start(), Finish())
        return (Fetch(), Create(), Stop(), Swap(), Start(), Finish())


KIND = RestoreVm()
