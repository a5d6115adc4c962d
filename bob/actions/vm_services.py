"""Actions on a VM's forwarded ports and limits."""

from __future__ import annotations

from typing import Annotated, Any

from pydantic import Field

from bob.actions.model import Text, command
from bob.actions.users import Role
from bob.actions.vms import OnVm
from bob.project_services import forwarding

Rate = Annotated[int, Field(ge=0, le=10**6)]


class Unforward(OnVm):
    label, function, destructive = "Stop forwarding", "unforward", True

    ports: Text

    def arguments(self) -> dict[str, Any]:
        forwarding.parse(self.ports)
        return self.model_dump()

    def line(self, vm: str) -> str:
        options = self.model_dump(exclude={"vm", "ports"})
        return command("vm", self.function, vm, self.ports, **options)


class Forward(Unforward):
    label, function, destructive = "Forward ports", "forward", False

    ports: Text = Field(title="Ports", examples=["22, 53/udp, 8080:80"])
    release: bool = Field(False, title="Give up its own floating IP, and forward SSH too")


class Limit(OnVm):
    label, function = "Set limits", "limit"
    roles = (Role.ADMIN,)
    warning = "Changing a disk limit restarts the VM."

    bandwidth: Rate | None = Field(None, title="Mbit/s per NIC", examples=["0 lifts a limit"])
    iops: Rate | None = Field(None, title="IOPS per disk")
    throughput: Rate | None = Field(None, title="MB/s per disk")
