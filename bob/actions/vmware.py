"""Actions on vCenters and their VMs. No plan contacts a vCenter: previews run on each keystroke."""

from __future__ import annotations

import shlex
from dataclasses import asdict
from functools import partial
from typing import Any, ClassVar

from pydantic import Field, SecretStr

from bob.actions.model import Action, Call, Key, Plan, Scene, Text, command
from bob.actions.vms import Cores
from bob.alerts.model import one_line
from bob.errors import UsageError
from bob.keys import VCENTERS
from bob.monitoring.documents import check_name
from bob.vms import values
from bob.vmware import records, report

ACT, IMPORT = "vmware", "import-vmware"  # both the operations and the worker's functions


class Register(Action):
    label = "Register a vCenter"

    name: Text = Field(title="Name", examples=["old"])
    url: Text = Field(title="User and address", examples=["vcenter://bob@vsphere.local@HOST"])
    password: SecretStr = Field(title="Password", min_length=1, max_length=1024)
    thumbprint: Text = Field("", title="SHA-256 of a certificate that no trusted CA has signed")

    def plan(self, scene: Scene) -> Plan:
        from bob.diskimages.vcenter import Address

        check_name(self.name)
        Address.parse(self.url)
        secret = self.password.get_secret_value()
        registration = records.Registration(self.name, self.url, secret, self.thumbprint)

        def register() -> None:
            with registration.connect():
                records.store(scene.consul, registration)

        return Plan(
            f"Register the vCenter {self.name}",
            command("vmware", "register", self.name, self.url, thumbprint=self.thumbprint),
            first=register,
            warning="This replaces its login." * (self.name in records.names(scene.consul)),
        )


class InVcenter(Action):
    """An action in a registered vCenter. `positional` fields are its command's arguments."""

    verb: ClassVar[str]
    positional: ClassVar[tuple[str, ...]] = ("name",)
    repeatable: ClassVar[bool] = False
    warning: ClassVar[str] = ""

    vcenter: Key

    def arguments(self) -> dict[str, Any]:
        """Return the arguments for the worker. Raises `UsageError`."""
        return self.model_dump(exclude={"vcenter"})

    def plan(self, scene: Scene) -> Plan:
        given, words = self.arguments(), [getattr(self, each) for each in self.positional]
        records.find(scene.consul, self.vcenter)
        options, name = self.model_dump(exclude={"id", *self.positional}), one_line(words[0], 80)
        scope = f"vmware/{self.vcenter}/{given.get('id', 'new')}"
        arguments = {"vcenter": self.vcenter, "verb": self.verb, "fields": given}
        return Plan(
            f"{self.label} in VMware: {name}",
            command("vmware", self.verb, *words, **options),
            Call(ACT, f"{self.verb} {name}", scope, ACT, arguments, self.repeatable),
            warning=self.warning,
        )


class Unregister(Action):
    label, destructive = "Unregister the vCenter", True

    vcenter: Key

    def plan(self, scene: Scene) -> Plan:
        name = records.find(scene.consul, self.vcenter).name
        forget = partial(scene.consul.kv.delete, VCENTERS + name)
        return Plan(f"{self.label} {name}", command("vmware", "unregister", name), first=forget)


class Create(InVcenter):
    label, verb, positional = "Create a VM", "create", ("name", "on")

    name: str = Field(title="Name", min_length=1, max_length=80)
    on: Text = Field(title="Host or cluster", min_length=1)
    template: Text = Field("", title="Template", examples=["none: an empty disk"])
    cores: Cores | None = Field(None, title="Cores")
    memory: Text | None = Field(None, title="Memory", examples=["2GB"])
    datastore: Text = Field("", title="Datastore", examples=["the emptiest"])
    disk: Text | None = Field(None, title="Disk", examples=["10GB"])
    port_group: Text = Field("", title="Port group", examples=["VM Network"])
    guest_id: Text = Field("", title="Guest id", examples=["debian12_64Guest"])

    def arguments(self) -> dict[str, Any]:
        if self.template and (self.disk or self.port_group or self.guest_id):
            cure = "Leave out --disk, --port-group and --guest-id."
            raise UsageError("a clone has the disks, NICs and guest id of its template", cure=cure)
        return self.model_dump(exclude={"vcenter", "on"}) | {
            "host": self.on,
            "cores": self.cores or 0,
            "memory": values.parse_memory(self.memory),
            "disk": values.parse_disk(self.disk),
        }


class OnVm(InVcenter):
    """An action on one VM. It is refused unless its id still has this name."""

    id: Key = Field(description="Its managed object id, like vm-42.")
    name: Text


class Start(OnVm):
    label, verb, repeatable = "Start", "start", True


class Stop(OnVm):
    label, verb, repeatable = "Shut down", "stop", True

    hard: bool = Field(False, title="Cut the power")


class Restart(OnVm):
    label, verb = "Restart", "restart"

    hard: bool = Field(False, title="Reset without a shutdown")


class Suspend(OnVm):
    label, verb, repeatable = "Suspend", "suspend", True


class Migrate(OnVm):
    label, verb, positional = "Migrate", "migrate", ("name", "to")

    to: Text = Field("", title="To host or cluster")
    datastore: Text = Field("", title="To datastore")

    def arguments(self) -> dict[str, Any]:
        if not (self.to or self.datastore):
            raise UsageError("no destination was given", cure="Give a host or a datastore.")
        return self.model_dump(exclude={"vcenter", "to"}) | {"host": self.to}


class Snapshot(OnVm):
    label, verb, positional = "Take a snapshot", "snapshot", ("name", "snapshot")

    snapshot: str = Field(title="Name", min_length=1, max_length=80)
    memory: bool = Field(False, title="Include its memory")


class Revert(OnVm):
    label, verb, positional, destructive = "Revert", "revert", ("name", "snapshot"), True
    warning = "All changes since the snapshot are lost."

    snapshot: Text


class DeleteSnapshot(Revert):
    label, verb, warning = "Delete a snapshot", "delete-snapshot", ""


class Delete(OnVm):
    label, verb, destructive = "Delete", "rm", True
    warning = "Its disks and snapshots are deleted for good."


class Import(Action):
    label = "Import"

    vcenter: Key
    vms: str = Field(pattern=r"^[\w-]+( [\w-]+)*$", max_length=32768, description="Like vm-7 vm-9.")
    project: Text = ""
    map: str = Field("", max_length=16384, description="PORT GROUP=NETWORK, one on each line.")
    snapshot: Text = ""
    new_macs: bool = False
    open: Text = Field("", title="Open TCP ports", examples=["80,443"])

    def plan(self, scene: Scene) -> Plan:
        report.check_count(len(ids := list(dict.fromkeys(self.vms.split()))))
        networks = report.parse_map(self.map.splitlines())
        arguments = {
            "vcenter": records.find(scene.consul, self.vcenter).name,
            "vms": ids,
            "project": scene.project(self.project or "admin").id,
            "choices": asdict(report.Choices(networks, self.snapshot, self.new_macs)),
            "ports": values.parse_ports([self.open]),
        }
        line = command("vmware", "import", *ids, **self.model_dump(exclude={"vms", "map"}))
        return Plan(
            f"Import {len(ids)} VMs from {self.vcenter}",
            line + "".join(f" --map {shlex.quote('='.join(each))}" for each in networks.items()),
            Call(IMPORT, self.vcenter, IMPORT, IMPORT, arguments),
        )
