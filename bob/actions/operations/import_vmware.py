"""`bob vmware import`."""

from __future__ import annotations

from bob.actions.calling import OpenStackCall, RunWorker
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step

SECONDS = 14 * 86400.0


class ImportVmware(OpenStackCall):
    """Imports VMs from a vCenter. A rollback keeps those that are complete."""

    name = "import-vmware"

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        step = RunWorker(request.params["title"])
        step.timeout = SECONDS
        return (step,)


KIND = ImportVmware()
