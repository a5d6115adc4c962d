"""Actions on backups."""

from __future__ import annotations

from dataclasses import replace

from pydantic import Field

from bob.actions.model import Action, Key, Plan, Scene, Text, command
from bob.actions.users import NotFound, Role
from bob.actions.vms import handle
from bob.backups import decide, records
from bob.backups.catalog import IMAGE, VM, VOLUME, Backup
from bob.backups.steps import RESTORES
from bob.durations import timestamp
from bob.errors import ScopeHeld
from bob.operations.record import Request

MOST_RESTORES = 3  # a member cannot start a restore while this many are running


class OnTarget(Action):
    target: Text = Field("", title="Backup target", description="Default: the only one.")


class BackUp(OnTarget):
    label = "Back up now"

    vm: Key | None = Field(None, description="A VM's id. Default: everything.")

    def plan(self, scene: Scene) -> Plan:
        target = records.chosen(scene.consul, self.target)
        if self.vm is None:
            line = command("backups", "run", target=target)
            return Plan("Back up everything", line, Request("back-up", target, {"manual": True}))
        vm = scene.user.vm(scene.vms(), self.vm)
        line = command("vm", "backup", handle(scene, vm), target=target)
        return Plan(f"Back up {vm.name}", line, Request("back-up", target, {"vm": vm.id}), vm=vm.id)


class Verify(OnTarget):
    label = "Verify"

    def plan(self, scene: Scene) -> Plan:
        target = records.chosen(scene.consul, self.target)
        request = Request("verify-backups", target, {"ids": []})
        return Plan(f"Verify {target}", command("backups", "verify", target=target), request)


class Drill(OnTarget):
    label = "Test a restore"

    def plan(self, scene: Scene) -> Plan:
        target = records.chosen(scene.consul, self.target)
        line = command("backups", "drill", target=target)
        return Plan(f"Test a restore from {target}", line, Request("drill", target))


class OfBackup(Action):
    """An action on one backup. Members can use their project's, even those of deleted VMs."""

    roles = Role.ADMIN, Role.MEMBER

    target: Key
    subject: Key = Field(description="The id of the VM, volume or image.")
    backup: Key

    def find(self, scene: Scene, *kinds: str) -> Backup:
        """Return the backup, or raise `NotFound` if it is missing or hidden from the user."""
        for each in records.history_of(scene.consul, self.target, self.subject):
            if each.id == self.backup and each.kind in kinds and scene.user.sees(each.project):
                return each
        raise NotFound("there is no such backup")

    def limited(self, scene: Scene, request: Request) -> Request:
        """Apply the restore limit to a member's request, and flag it as a member's.

        Raises `ScopeHeld` at the limit, because restores use up workers and space in Ceph.
        """
        if scene.user.admin:
            return request
        if sum(each.startswith(RESTORES) for each in scene.view().held) >= MOST_RESTORES:
            raise ScopeHeld(
                "too many restores are running", cure="Try again when one has finished."
            )
        return replace(request, params={**request.params, "member": True})


class Restore(OfBackup):
    label, destructive = "Restore", True

    name: Text = Field("", title="Under a new name", examples=["in place"])
    disk: Text = Field(
        "",
        title="Only one disk, like vdb",
        examples=["all disks"],
        description="With a name, it becomes a new volume.",
    )

    def plan(self, scene: Scene) -> Plan:
        found = self.find(scene, VM, VOLUME, IMAGE)
        is_vm, disk = found.kind == VM, self.disk * (found.kind == VM)
        title = f"Restore {f'{disk} of ' * bool(disk)}{found.name}" + f" as {self.name}" * bool(
            self.name
        )
        line = command(
            "vm" if is_vm else "backups",
            "restore",
            found.subject,
            at=found.id,
            as_=self.name,
            disk=disk,
            target=self.target,
        )
        vms = scene.vms().ordered if is_vm else ()
        existing = {each.id: each.name for each in vms if scene.user.sees(each.project)}
        request = decide.restore_request(
            self.target, found, existing, found.subject, self.name, disk
        )
        written = "All that the VM has written" + f" to {disk}" * bool(disk)
        lost = f"{written} since {timestamp(found.time)} is lost." * ("in_place" in request.params)
        return Plan(
            title,
            line,
            self.limited(scene, request),
            warning=lost,
            project=found.project,
            vm=found.subject * is_vm,
        )


class Open(OfBackup):
    label = "Open"

    def plan(self, scene: Scene) -> Plan:
        found = self.find(scene, VM)
        line = command("vm", "restore", found.subject, at=found.id, ls="/", target=self.target)
        params = {"backup": found.id, "subject": found.subject, "files": scene.node}
        request = self.limited(scene, Request("restore-vm", self.target, params))
        title = f"Open the backup of {found.name}"
        return Plan(title, line, request, project=found.project, vm=found.subject)
