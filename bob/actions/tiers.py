"""Actions on storage tiers."""

from __future__ import annotations

from pydantic import Field

from bob.actions.model import Action, Key, Plan, Scene, Text, command
from bob.operations.record import Request
from bob.tiers import requests


class Add(Action):
    label = "Add a tier"

    name: Text = Field(title="Name", examples=["bulk"])
    disks: Text = Field("", title="Disks", examples=["ssd, hdd or any"])
    erasure: bool = Field(False, title="Erasure coding, from five hosts on")

    def plan(self, scene: Scene) -> Plan:
        request = requests.on_ceph(self.name, self.disks, erasure=self.erasure)
        line = command("storage", "tier", "add", self.name, disks=self.disks, erasure=self.erasure)
        return Plan(f"Add the tier {self.name}", line, request)


class Attach(Action):
    label = "Attach a NAS"

    name: Text = Field(title="Name", examples=["nas"])
    export: Text = Field(title="NFS export", examples=["10.0.1.5:/export/cloud"])

    def plan(self, scene: Scene) -> Plan:
        request = requests.on_nfs(self.name, self.export, "")
        line = command("storage", "attach", self.name, self.export)
        return Plan(f"Attach {self.export} as {self.name}", line, request)


class Remove(Action):
    label, destructive = "Remove the tier", True

    name: Key

    def plan(self, scene: Scene) -> Plan:
        line = command("storage", "tier", "rm", self.name)
        return Plan(f"{self.label} {self.name}", line, Request("remove-tier", self.name))
