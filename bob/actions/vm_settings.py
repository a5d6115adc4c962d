"""Actions on a VM's firewall, NICs, tags and notes."""

from __future__ import annotations

import shlex
from typing import Any

from pydantic import Field

from bob.actions.model import Line, Text, command
from bob.actions.vms import OnVm
from bob.vms import rules, values


class OpenPorts(OnVm):
    label, function = "Open ports", "open"

    ports: Text = Field(title="Ports", examples=["443, 53/udp, 8000-8100"])
    source: Text = Field("", title="From networks", examples=["anywhere"])

    def arguments(self) -> dict[str, Any]:
        rules.parse(self.ports, self.source)
        return self.model_dump()

    def line(self, vm: str) -> str:
        return command("vm", self.function, vm, self.ports, from_=self.source)


class ClosePorts(OpenPorts):
    label, function = "Close ports", "close"


class AddNic(OnVm):
    label, function = "Add a NIC", "add-nic"
    warning = "The guest has to configure the new NIC."

    network: Text = Field("", title="Network")

    def line(self, vm: str) -> str:
        return command("vm", "nic", "add", vm, self.network)


class RemoveNic(OnVm):
    label, function, destructive = "Remove the NIC", "remove-nic", True
    warning = "Its addresses are released."

    mac: Text

    def line(self, vm: str) -> str:
        return command("vm", "nic", "rm", vm, self.mac)


class Label(OnVm):
    label, function = "Set tags and notes", "label"

    tags: Line = Field("", title="Tags", examples=["web, production"])
    notes: Line = Field("", title="Notes")

    def arguments(self) -> dict[str, Any]:
        return {"vm": self.vm, "tags": values.parse_tags(self.tags), "notes": self.notes}

    def line(self, vm: str) -> str:
        return shlex.join(("bob", "vm", "label", vm, "--tags", self.tags, "--notes", self.notes))
