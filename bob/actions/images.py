"""Actions on uploaded files and images."""

from __future__ import annotations

from dataclasses import replace
from typing import Any, ClassVar, Literal

from pydantic import Field

from bob.actions import staging
from bob.actions.model import Action, Call, Key, Line, Plan, Scene, Text, command
from bob.actions.users import NotFound
from bob.actions.vms import Clone, Cores, new_name, new_vm_scope
from bob.clients.openstack import IMAGE
from bob.errors import UsageError
from bob.identity.roles import MEMBERS, Role
from bob.vms import values


class OfUpload(Action):
    roles: ClassVar[tuple[Role, ...]] = MEMBERS

    upload: Key = Field(title="File", description="The id from PUT /api/v1/uploads.")
    firmware: Literal["", "bios", "uefi"] = Field("", title="Firmware")

    def importing(self, upload: staging.Upload, name: str, vm: dict[str, Any] | None) -> Call:
        """Return the call that makes an image of the upload, or with `vm` a VM."""
        arguments = {
            "upload": upload.id,
            "file": upload.name,
            "name": name,
            "firmware": self.firmware,
            "vm": vm,
        }
        return Call(
            "vm", f"import {name}", f"upload/{upload.id}", "import", arguments, repeatable=False
        )


class AddImage(OfUpload):
    label = "Upload an ISO or image"

    name: Line = Field("", title="Name", examples=["that of the file"])

    def plan(self, scene: Scene) -> Plan:
        upload = staging.find(scene, self.upload)
        name = self.name.strip() or upload.name
        return Plan(
            f"Add the image {name}",
            command("images", "add", upload.name, name=name, firmware=self.firmware),
            self.importing(upload, name, None),
            project="" if scene.user.admin else upload.project,
            spends=True,
        )


class ImportVm(OfUpload):
    label = "Import an OVA"

    name: Text = Field("", title="Name", examples=["vm1"])
    network: Text = Field("", title="Network")
    cores: Cores | None = Field(None, title="Cores", examples=["as in the file"])
    memory: Text | None = Field(None, title="Memory", examples=["as in the file"])
    new_macs: bool = Field(False, title="Give it new MAC addresses")

    def plan(self, scene: Scene) -> Plan:
        upload, name = staging.find(scene, self.upload), new_name(scene, self.name)
        project = "" if scene.user.admin else upload.project
        size = {"cores": self.cores or 0, "memory": values.parse_memory(self.memory)}
        call = self.importing(
            upload, name, size | {"networks": [self.network], "new_macs": self.new_macs}
        )
        return Plan(
            f"Import {name}",
            command(
                "vm", "import", upload.name, **self.model_dump(exclude={"upload"}) | {"name": name}
            ),
            replace(call, more_scopes=(new_vm_scope(name, project),)),
            project=project,
            needs=Clone.needs,
            spends=True,
        )


class DeleteImage(Action):
    label, destructive, roles = "Delete", True, MEMBERS

    image: Key = Field(description="The image's id.")

    def plan(self, scene: Scene) -> Plan:
        found = scene.api().find(IMAGE, f"/images/{self.image}")
        if not found or not scene.user.sees(found["owner"]):
            raise NotFound("there is no such image")
        if "instance_uuid" in found:
            raise UsageError("this is a snapshot", cure="Delete it on its VM's page.")
        return Plan(
            f"Delete the image {found['name']}",
            command("images", "rm", self.image),
            Call(
                "vm",
                "delete an image",
                f"image/{self.image}",
                "delete-image",
                {"image": self.image},
            ),
            warning="This cannot be undone.",
            project=found["owner"] or "",
        )
