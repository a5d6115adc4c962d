"""Actions on backups."""

from __future__ import annotations

from dataclasses import replace

from pydantic import Field

from bob.actions.model import Action, Key, Plan, Scene, Text, command
from bob.actions.users import NotFound
from bob.actions.vms import Clone, handle
from bob.approvals.rules import RequestKind
from bob.backups import decide, records, requests
from bob.backups.catalog import IMAGE, K8S, VM, VOLUME, Backup
from bob.backups.steps import RESTORES
from bob.durations import timestamp
from bob.errors import ScopeHeld
from bob.identity.roles import MEMBERS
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
            is_copy = bool(records.read_all(scene.consul)[target].copy_of)
            return Plan("Back up everything", line, requests.back_up_all(target, is_copy=is_copy))
        vm = scene.user.vm(scene.vms(), self.vm)
        line = command("vm", "backup", handle(scene, vm), target=target)
        return Plan(f"Back up {vm.name}", line, requests.back_up_vm(target, vm.id), vm=vm.id)


class Verify(OnTarget):
    label = "Verify"

    def plan(self, scene: Scene) -> Plan:
        target = records.chosen(scene.consul, self.target)
        request = requests.verify(target)
        return Plan(f"Verify {target}", command("backups", "verify", target=target), request)


class Drill(OnTarget):
    label = "Test a restore"

    def plan(self, scene: Scene) -> Plan:
        target = records.chosen(scene.consul, self.target)
        line = command("backups", "drill", target=target)
        return Plan(f"Test a restore from {target}", line, requests.drill(target))


class OfBackup(Action):
    """An action on one backup. Members can use their project's, even those of deleted VMs."""

    roles = MEMBERS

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


def describe_restore(backup: Backup, target: str, name: str, disk: str) -> tuple[str, str]:
    """Return the title and the CLI command of a restore."""
    what = f"{disk} of {backup.name}" if disk else backup.name
    words = {VM: "vm", K8S: "k8s"}.get(backup.kind, "backups"), "restore", backup.subject
    line = command(*words, at=backup.id, as_=name, disk=disk, target=target)
    return f"Restore {what} as {name}" if name else f"Restore {what}", line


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
        found = self.find(scene, VM, VOLUME, IMAGE, K8S)
        is_vm, disk = found.kind == VM, self.disk * (found.kind == VM)
        title, line = describe_restore(found, self.target, self.name, disk)
        vms = scene.vms().ordered if is_vm else ()
        existing = {each.id: each.name for each in vms if scene.user.sees(each.project)}
        request = decide.restore_request(
            self.target, found, existing, found.subject, self.name, disk
        )
        creating = Clone.needs if found.kind in (VM, K8S) and not disk else (RequestKind.DISK,)
        written = "All that the VM has written" + f" to {disk}" * bool(disk)
        lost = f"{written} since {timestamp(found.time)} is lost." * ("in_place" in request.params)
        return Plan(
            title,
            line,
            self.limited(scene, request),
            warning=lost,
            project=found.project,
            vm=found.subject * is_vm,
            needs=() if lost else creating,
            spends=not lost,
        )


class Open(OfBackup):
    label = "Open"

    def plan(self, scene: Scene) -> Plan:
        found = self.find(scene, VM)
        line = command("vm", "restore", found.subject, at=found.id, ls="/", target=self.target)
        request = self.limited(scene, requests.open_files(self.target, found, scene.node))
        title = f"Open the backup of {found.name}"
        return Plan(title, line, request, project=found.project, vm=found.subject)
