"""Actions on bare-metal machines."""

from __future__ import annotations

from functools import partial
from typing import Literal
from uuid import uuid4

from pydantic import Field, SecretStr

from bob.actions.model import Action, Key, Plan, Scene, Text, command
from bob.actions.vms import new_name, public_key
from bob.census import projects
from bob.clients.openstack import IMAGE
from bob.cloud import defaults
from bob.errors import UsageError
from bob.keys import CONFIG, METAL_PASSWORDS
from bob.metal import bmc, machines
from bob.operations.record import Request
from bob.vms import naming
from bob.vms.machines import user_of_name


class Add(Action):
    label = "Add a machine"

    name: Text = Field(title="Name", examples=["db1"])
    bmc: Text = Field(title="BMC", examples=["redfish://admin@10.0.0.31"])
    password: SecretStr = Field(title="Its password", min_length=1, max_length=255)
    mac: Text = Field(title="MAC address of its NIC on mgmt", examples=["52:54:00:12:34:56"])
    firmware: Literal["uefi", "bios"] = Field("uefi", title="Firmware")
    fingerprint: Text = Field("", title="Redfish: SHA-256 of a self-signed certificate")
    cipher_suite: int | None = Field(None, title="IPMI: cipher suite", ge=1, le=17)

    def plan(self, scene: Scene) -> Plan:
        if not naming.NAME.fullmatch(self.name):
            cure = "Use lowercase letters, digits and hyphens, like db-1."
            raise UsageError(f"{self.name!r} is not a valid name", cure=cure)
        place, pin = bmc.parse(self.bmc), self.fingerprint
        params = self.model_dump(exclude={"name", "password"}) | {
            "id": str(uuid4()),
            "mac": bmc.parse_hex(self.mac, 6, "a MAC address").hex(":"),
            "fingerprint": pin and bmc.parse_hex(pin, 32, "a SHA-256 fingerprint").hex(),
        }
        machines.require(scene.consul)
        for node in machines.nodes(scene.api()):
            if node["name"] == self.name or ((its := bmc.of_node(node)) and place.overlaps(its)):
                known = machines.described(node).name
                raise UsageError(f"{known} already has this name or BMC", cure="See: bob metal ls")
        options = self.model_dump(exclude={"name", "bmc", "password"}, exclude_defaults=True)
        key, kv = METAL_PASSWORDS + params["id"], scene.consul.kv
        return Plan(
            f"Add the machine {self.name}",
            command("metal", "add", self.name, self.bmc, **options),
            Request("add-metal", self.name, params),
            first=partial(kv.put, key, self.password.get_secret_value()),
            undo=partial(kv.delete, key),
        )


class OnMachine(Action):
    """An action on one machine."""

    name: Key

    def machine(self, scene: Scene) -> machines.Machine:
        """Look it up. Raises `UsageError`."""
        machines.require(scene.consul)
        return machines.find(scene.api(), self.name)


class Install(OnMachine):
    label = "Install an image"

    image: Text = Field(title="Image")
    project: Text = Field("", title="Project")
    key: str = Field(title="SSH public key", max_length=8192, examples=["ssh-ed25519 AAAA…"])

    def plan(self, scene: Scene) -> Plan:
        machine, project = self.machine(scene), scene.project(self.project or "admin")
        if machine.server or machine.state not in (machines.MANAGEABLE, machines.AVAILABLE):
            cure = f"To erase it: bob metal release {self.name}"
            raise UsageError(f"{self.name} is not free: its state is {machine.state}", cure=cure)
        new_name(scene, machine.name)
        usable = [e for e in projects.images(scene.api(), project.id) if e.format != "iso"]
        found = [e for e in usable if self.image.lower() in (e.id, e.name.lower())]
        if len(found) != 1:
            cure = f"Use the name or id of one of: {', '.join(e.name for e in usable) or 'none'}"
            raise UsageError(f"{len(found)} disk images are named {self.image!r}", cure=cure)
        image = scene.api().ask(IMAGE, "GET", f"/images/{found[0].id}")
        only = "bios" if image["name"] in defaults.OWN_IMAGES else image.get("hw_firmware_type")
        if only and only != machine.firmware:
            raise UsageError(
                f"{image['name']} needs {only.upper()}, but {self.name} has "
                f"{machine.firmware.upper()}",
                cure="Add a distribution's generic cloud image: bob images add URL",
            )
        network = scene.consul.kv.get(f"{CONFIG}{machines.SERVICE}/params/network")
        params = {
            "id": machine.id,
            "erase": machine.state != machines.AVAILABLE,
            "image": image["id"],
            "user": image.get("os_admin_user") or user_of_name(found[0].name),
            "project": project.id,
            "network": network.value.decode() if network else defaults.NETWORK,
            "key": public_key(self.key),
        }
        return Plan(
            f"Install {found[0].name} on {self.name}",
            command("metal", "install", self.name, self.image, project=self.project, key="KEY.pub"),
            Request("install-metal", machine.name, params),
            warning="This image has drivers only for VMs." * (image["name"] in defaults.OWN_IMAGES),
        )


class Release(OnMachine):
    label, destructive = "Release and erase", True

    def plan(self, scene: Scene) -> Plan:
        found = self.machine(scene)
        request = Request("release-metal", found.name, {"id": found.id, "server": found.server})
        return Plan(f"{self.label} {self.name}", command("metal", "release", self.name), request)


class Remove(OnMachine):
    label, destructive = "Remove the machine", True

    def plan(self, scene: Scene) -> Plan:
        found = self.machine(scene)
        request = Request("remove-metal", found.name, {"id": found.id})
        return Plan(f"{self.label} {self.name}", command("metal", "rm", self.name), request)
