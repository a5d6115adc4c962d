"""Actions on several VMs, as one task."""

from __future__ import annotations

from typing import Annotated, ClassVar

from pydantic import BeforeValidator, Field

from bob.actions import vms as single
from bob.actions.model import Action, Call, Key, Plan, Scene, command
from bob.errors import UsageError

MOST = 100  # each VM is a lock in one Consul transaction
Ids = Annotated[
    list[Key],
    Field(min_length=1, max_length=MOST),
    BeforeValidator(lambda it: it.split(",") if isinstance(it, str) else it),
]


class OnSeveral(Action):
    """Applies the action `each` to VMs. A failure on one does not stop the others."""

    each: ClassVar[type[single.OnVm]]

    vms: Ids = Field(description="The VMs' ids.")

    def plan(self, scene: Scene) -> Plan:
        found = [scene.user.vm(scene.vms(), ident) for ident in dict.fromkeys(self.vms)]
        project, *others = {vm.project for vm in found}
        if others and not scene.user.admin:
            raise UsageError("these VMs are in several projects", cure="Select those of one.")
        function, (first, *more) = self.each.function, (single.vm_scope(vm.id) for vm in found)
        calls = {"function": function, "calls": [self.each(vm=vm.id).arguments() for vm in found]}
        count = f"{len(found)} VM{'s' * bool(more)}"
        return Plan(
            f"{self.label}: {count}",
            command("vm", function, *(single.handle(scene, vm) for vm in found)),
            Call(
                "vm",
                f"{function} {count}",
                first,
                "several",
                calls,
                function in single.REPEATABLE,
                more_scopes=tuple(more),
            ),
            warning=self.each.warning.replace("Its ", "Their "),
            project="" if others else project,
            needs=self.each.needs,
        )


class Start(OnSeveral):
    each, label, roles = single.Start, single.Start.label, single.Start.roles


class Stop(OnSeveral):
    each, label, roles = single.Stop, single.Stop.label, single.Stop.roles


class Restart(OnSeveral):
    each, label, roles = single.Restart, single.Restart.label, single.Restart.roles


class Delete(OnSeveral):
    each, label, roles, destructive = single.Delete, single.Delete.label, single.Delete.roles, True
