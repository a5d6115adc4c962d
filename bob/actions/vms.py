"""Actions on VMs."""

from __future__ import annotations

from dataclasses import replace
from typing import Annotated, Any, ClassVar

from pydantic import Field, SecretStr

from bob.actions import audit
from bob.actions.model import Action, Call, Key, Plan, Scene, Text, command
from bob.actions.users import Role
from bob.alerts.model import one_line
from bob.approvals.rules import RequestKind
from bob.census.vms import Vm
from bob.clients.openstack import COMPUTE, Client
from bob.cloud import user_data
from bob.errors import UsageError
from bob.identity.roles import MEMBERS, OPERATORS
from bob.operations.record import new_id
from bob.vms import launch, public_keys, values

REPEATABLE = (
    "start",
    "stop",
    "resize",
    "password",
    "open",
    "close",
    "label",
    "forward",
    "limit",
    "bind",
)
Cores = Annotated[int, Field(ge=1, le=512)]


def vm_scope(ident: str) -> str:
    """Return the scope that locks a VM."""
    return f"vm/{ident}"


def new_vm_scope(name: str, project: str = "") -> str:
    """Return the scope that locks a new VM's name, in a member's project or the admin's."""
    return f"new-vm/{project or 'admin'}/{name}"


def handle(scene: Scene, vm: Vm) -> str:
    """Return the VM's CLI argument: its name if that is valid and unique, otherwise its id."""
    same = sum(e.name == vm.name and scene.user.sees(e.project) for e in scene.vms().ordered)
    return vm.name if same == 1 and launch.NAME.fullmatch(vm.name) else vm.id


def new_name(scene: Scene, name: str) -> str:
    """Return a VM name, or the next free one for "". Raises `UsageError` if it is taken."""
    taken = {each.name for each in scene.vms().ordered if scene.user.sees(each.project)}
    return launch.free_names(name, 1, taken)[0]


def public_key(text: str) -> str:
    """Parse a pasted SSH public key. Raises `UsageError`."""
    try:
        return public_keys.parse(text)
    except ValueError as error:
        raise UsageError(f"the SSH key {error}", cure="Paste one whole public key.") from None


def open_console(scene: Scene, api: Client, ident: str) -> tuple[str, str]:
    """Open a VM's console, and return the noVNC URL and the equivalent CLI command."""
    vm = scene.user.acting.vm(scene.vms(), ident)
    body = {"remote_console": {"protocol": "vnc", "type": "novnc"}}
    answer = api.ask(COMPUTE, "POST", f"/servers/{vm.id}/remote-consoles", body, accept=(409,))
    if not answer:
        raise UsageError("the VM is not running", cure="Start it first.")
    line, title = (
        command("vm", "console", handle(scene, vm), web=True),
        f"Open the console: {vm.name}",
    )
    audit.add(scene.consul, audit.Entry(new_id(), scene.user.name, title, line, vm.project, vm.id))
    return answer["remote_console"]["url"], line


class Launch(Action):
    label = "Launch a VM"
    roles = MEMBERS

    name: Text = Field("", title="Name", examples=["vm1"])
    image: Text = Field("", title="Image or ISO")
    cores: Cores = Field(1, title="Cores")
    memory: Text = Field("2GB", title="Memory")
    disk: Text = Field("10GB", title="Disk")
    network: Text = Field("", title="Network")
    open: Text = Field("", title="Open TCP ports", examples=["80,443"])
    apart: Text = Field("", title="Anti-affinity group")
    together: Text = Field("", title="Affinity group")
    host_group: Text = Field("", title="Host group")
    key: str = Field("", title="SSH public key", max_length=8192, examples=["ssh-ed25519 AAAA…"])
    user_data: str = Field(
        "", title="User data", max_length=user_data.LARGEST, examples=["#cloud-config"]
    )

    def plan(self, scene: Scene) -> Plan:
        name = new_name(scene, self.name)
        key = self.key.strip() and public_key(self.key)
        data = self.user_data and user_data.checked(self.user_data.encode(), "user data").decode()
        arguments = self.model_dump(
            include={"image", "network", "apart", "together", "host_group"}
        ) | {
            "size": (self.cores, values.parse_memory(self.memory), values.parse_disk(self.disk)),
            "name": name,
            "key": key,
            "ports": values.parse_ports([self.open]),
            "user_data": data,
        }
        options = self.model_dump(exclude={"name", "key", "user_data"}, exclude_defaults=True)
        project = "" if scene.user.admin else scene.user.project
        scope = new_vm_scope(name, project)
        if self.image.lower().endswith(".iso"):
            options["iso"] = options.pop("image")
        return Plan(
            f"Launch {name}",
            command("launch", name, **options, key=key and "KEY.pub", user_data=data and "FILE"),
            Call("vm", f"launch {name}", scope, "launch", arguments, repeatable=False),
            warning=""
            if key or data
            else "Without an SSH key, you can log in only on its console.",
            project=project,
            needs=(RequestKind.LAUNCH,),
            spends=True,
        )


class OnVm(Action):
    """An action on one VM. `function` names the worker function and, by default, the CLI verb."""

    roles: ClassVar[tuple[Role, ...]] = MEMBERS
    function: ClassVar[str]
    warning: ClassVar[str] = ""
    needs: ClassVar[tuple[RequestKind, ...]] = ()
    spends: ClassVar[bool] = False

    vm: Key = Field(description="The VM's id.")

    def arguments(self) -> dict[str, Any]:
        """Return the arguments of the worker function."""
        return self.model_dump()

    def line(self, vm: str) -> str:
        """Return the equivalent CLI command."""
        return command("vm", self.function, vm, **self.model_dump(exclude={"vm"}))

    def title(self, name: str) -> str:
        """Return the title in the audit log."""
        return f"{self.label}: {one_line(name, 64)}"

    def visible_to(self, project: str) -> str:
        """Return the VM's project if its members may see this action, else ""."""
        return project if Role.MEMBER in self.roles else ""

    def plan(self, scene: Scene) -> Plan:
        vm = scene.user.vm(scene.vms(), self.vm)
        name, function = handle(scene, vm), self.function
        call = Call("vm", f"{function} {name}", vm_scope(vm.id), function, self.arguments())
        return Plan(
            self.title(vm.name),
            self.line(name),
            replace(call, repeatable=function in REPEATABLE),
            warning=self.warning,
            project=self.visible_to(vm.project),
            vm=vm.id,
            needs=self.needs,
            spends=self.spends,
        )


class Start(OnVm):
    label, function, roles = "Start", "start", OPERATORS


class Stop(OnVm):
    label, function, roles = "Shut down", "stop", OPERATORS
    warning = "A guest that does not react is powered off after 60 s."


class Restart(OnVm):
    label, function, roles = "Restart", "restart", OPERATORS

    hard: bool = Field(False, title="Reset without a shutdown")


class Resize(OnVm):
    label, function = "Resize", "resize"
    needs, spends = (RequestKind.RESIZE,), True
    warning = "A running VM reboots."

    cores: Cores | None = Field(None, title="Cores")
    memory: Text | None = Field(None, title="Memory", examples=["4GB"])
    disk: Text | None = Field(None, title="Root disk", examples=["20GB"])

    def arguments(self) -> dict[str, Any]:
        memory, disk = values.parse_memory(self.memory), values.parse_disk(self.disk)
        if not (self.cores or memory or disk):
            raise UsageError("no new size was given", cure="Give cores, memory or disk.")
        return {"vm": self.vm, "cores": self.cores or 0, "memory": memory, "disk": disk}


class Move(OnVm):
    label, function = "Migrate", "move"
    roles = (Role.ADMIN,)

    host: Text = Field("", title="To host")
    cold: bool = Field(False, title="Shut it down for the move")

    def line(self, vm: str) -> str:
        return command("vm", "move", vm, self.host, cold=self.cold)


class Snapshot(OnVm):
    label, function, spends = "Take a snapshot", "snapshot", True

    name: Text = Field("", title="Name")

    def line(self, vm: str) -> str:
        return command("vm", self.function, vm, self.name)


class Clone(Snapshot):
    label, function = "Clone", "clone"
    needs = RequestKind.LAUNCH, RequestKind.DISK

    def plan(self, scene: Scene) -> Plan:
        new_name(scene, self.name)
        return super().plan(scene)


class Rollback(OnVm):
    label, function, destructive = "Roll back", "rollback", True
    warning = "All that the VM has written since this snapshot is lost."

    snapshot: Key = Field(description="The snapshot's id.")

    def line(self, vm: str) -> str:
        return command("vm", "rollback", vm, self.snapshot)


class DeleteSnapshot(Rollback):
    label, function = "Delete the snapshot", "delete-snapshot"
    warning = "This cannot be undone."

    def line(self, vm: str) -> str:
        return command("vm", "snapshot", vm, self.snapshot, rm=True)


class AddDisk(OnVm):
    label, function = "Add a disk", "add-disk"
    needs, spends = (RequestKind.DISK,), True

    size: Text = Field("10GB", title="Size")
    tier: Text = Field("", title="Tier", examples=["standard"])
    encrypted: bool = Field(False, title="Encrypted")

    def arguments(self) -> dict[str, Any]:
        size = values.parse_disk(self.size, "size")
        return self.model_dump(exclude_defaults=True) | {"size": size}

    def line(self, vm: str) -> str:
        return command("vm", "disk", "add", vm, self.size, tier=self.tier, encrypted=self.encrypted)


class MoveDisk(OnVm):
    label, function = "Move a disk", "move-disk"
    needs, spends = (RequestKind.DISK,), True

    disk: Text = Field(title="Disk", examples=["vdb"])
    tier: Text = Field(title="To the tier", examples=["bulk"])

    def line(self, vm: str) -> str:
        return command("vm", "disk", "move", vm, self.disk, self.tier)


class GrowDisk(OnVm):
    """Only the CLI offers this."""

    label = "Grow a disk"

    disk: Text
    size: Text

    def line(self, vm: str) -> str:
        return command("vm", "disk", "grow", vm, self.disk, self.size)


class DeleteDisk(OnVm):
    """Only the CLI offers this."""

    label = "Delete a disk"

    disk: Text

    def line(self, vm: str) -> str:
        return command("vm", "disk", "rm", vm, self.disk)


class Password(OnVm):
    label, function = "Set the password", "password"

    password: SecretStr = Field(title="New password", min_length=1, max_length=255)

    def arguments(self) -> dict[str, Any]:
        return {"vm": self.vm, "password": self.password.get_secret_value()}

    def line(self, vm: str) -> str:
        return command("vm", "password", vm)


class Delete(OnVm):
    label, function, destructive = "Delete", "rm", True
    needs = (RequestKind.DELETE,)
    warning = "Its disks and snapshots are deleted, with all their data."
