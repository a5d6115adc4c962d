"""Actions on backups."""

from __future__ import annotations

from pydantic import Field

from bob.actions.model import Action, Key, Plan, Scene, Text, command
from bob.actions.users import NotFound
from bob.actions.vms import handle
from bob.backups import decide, records
from bob.backups.catalog import IMAGE, VM, VOLUME
from bob.durations import timestamp
from bob.operations.record import Request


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


class Restore(Action):
    label, destructive = "Restore", True

    target: Key
    subject: Key = Field(description="The id of the VM, volume or image.")
    backup: Key
    name: Text = Field("", title="Under a new name", examples=["in place"])

    def plan(self, scene: Scene) -> Plan:
        known = records.history_of(scene.consul, self.target, self.subject)
        found = next((each for each in known if each.id == self.backup), None)
        if found is None or found.kind not in (VM, VOLUME, IMAGE):
            raise NotFound("there is no such backup of a VM, a volume or an image")
        title = f"Restore {found.name}" + f" as {self.name}" * bool(self.name)
        verb = "vm" if found.kind == VM else "backups"
        line = command(
            verb, "restore", found.subject, at=found.id, as_=self.name, target=self.target
        )
        if found.kind != VM:
            params = {"backup": found.id, "name": self.name or found.name}
            return Plan(title, line, Request("restore-volume", self.target, params))
        existing = {each.id: each.name for each in scene.vms().ordered}
        params = decide.restoring(found, existing, found.subject, self.name)
        lost = f"All that the VM has written since {timestamp(found.time)} is lost."
        request = Request("restore-vm", self.target, params)
        return Plan(title, line, request, warning=lost * ("in_place" in params), vm=found.subject)
