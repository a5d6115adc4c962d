"""What apt would upgrade on a host, and whether that takes a reboot. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping

from pydantic import BaseModel, ConfigDict

# They take effect only after a reboot, or their upgrade restarts something that VMs depend on.
DISRUPTIVE = re.compile(
    r"linux-image-.*|.*-microcode|firmware-.*|libc6|libssl\d.*|systemd|dbus|python3\.\d+|ifupdown2?"
    r"|qemu-system.*|qemu-block-extra|libvirt-daemon.*|openvswitch-.*|ceph-.*|librbd1|librados2"
    r"|docker.*|containerd.*|runc|haproxy|keepalived|influxdb|nftables"
)
_INSTALL = re.compile(r"^Inst ([^\s:]+)\S* (?:\[(\S+)\] )?\((\S+)", re.MULTILINE)


class Pending(BaseModel):
    """`packages` has the new versions. `reboot` is why one is due already.

    `broken`: dpkg has unfinished work. `stuck` are the VMs that cannot be live-migrated.
    """

    model_config = ConfigDict(frozen=True, extra="ignore")

    packages: Mapping[str, str] = {}
    reboot: str = ""
    broken: bool = False
    error: str = ""
    stuck: tuple[str, ...] = ()
    checked: float = 0.0

    @property
    def disruption(self) -> str:
        """Why the host has to be drained and rebooted; empty if it need not."""
        return self.reboot or ", ".join([*filter(DISRUPTIVE.fullmatch, self.packages)][:3])

    @property
    def due(self) -> bool:
        """There is something to do."""
        return bool(self.packages or self.reboot or self.broken)


def upgrades(simulation: str) -> dict[str, str]:
    """From the output of `apt-get --simulate`."""
    return {name: new for name, _, new in _INSTALL.findall(simulation)}


def changes_release(simulation: str) -> bool:
    """Sources that name `stable` lead to the next Debian one day."""
    return any(
        name == "base-files" and _numbers(old)[:1] != _numbers(new)[:1]
        for name, old, new in _INSTALL.findall(simulation)
    )


def newer_kernel(running: str, installed: Iterable[str]) -> str:
    """The newest of the running kernel's flavor, if that is not the running one."""

    def flavor(release: str) -> str:
        return re.sub(r"^[\d.+~-]*(deb[\d+.]*-)?", "", release)

    same = (each for each in installed if flavor(each) == flavor(running))
    return "" if (newest := max((running, *same), key=_numbers)) == running else newest


def _numbers(version: str) -> list[int]:
    return [int(each) for each in re.findall(r"\d+", version)]
