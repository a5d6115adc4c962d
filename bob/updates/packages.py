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
    `no_room` says why a new kernel does not fit.
    """

    model_config = ConfigDict(frozen=True, extra="ignore")

    packages: Mapping[str, str] = {}
    reboot: str = ""
    broken: bool = False
    error: str = ""
    stuck: tuple[str, ...] = ()
    checked: float = 0.0
    no_room: str = ""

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
    return "" if (newest := _kernels(running, installed)[-1]) == running else newest


def old_kernels(running: str, installed: Iterable[str]) -> list[str]:
    """Those of its flavor that are older than the running kernel and its predecessor."""
    kernels = _kernels(running, installed)
    return kernels[: max(kernels.index(running) - 1, 0)]


def _kernels(running: str, installed: Iterable[str]) -> list[str]:
    """Those of the running one's flavor, oldest first."""

    def split(release: str) -> tuple[list[int], str]:
        flavor = re.sub(r"^[\d.+~-]*((deb|bpo)[\du+.]*-)?", "", release)
        return _numbers(release.removesuffix(flavor)), flavor

    same = {each for each in installed if split(each)[1] == split(running)[1]} | {running}
    return sorted(same, key=lambda each: (split(each)[0], each == running))


def harmless(names: Iterable[str]) -> list[str]:
    """The packages that need no drain."""
    return [each for each in names if not DISRUPTIVE.fullmatch(each)]


def _numbers(version: str) -> list[int]:
    return [int(each) for each in re.findall(r"\d+", version)]
