"""What apt would upgrade on a host, and whether that takes a reboot. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping

from pydantic import BaseModel, ConfigDict

# Packages that need a reboot to take effect, or whose upgrade restarts something VMs depend on.
DISRUPTIVE = re.compile(
    r"linux-image-.*|.*-microcode|firmware-.*|libc6|libssl\d.*|systemd|dbus|python3\.\d+|ifupdown2?"
    r"|qemu-system.*|qemu-block-extra|libvirt-daemon.*|openvswitch-.*|ceph-.*|librbd1|librados2"
    r"|docker.*|containerd.*|runc|haproxy|keepalived|influxdb|nftables"
    r"|radosgw|nfs-ganesha.*|libntirpc\d.*|wireguard-go|dnsmasq-base|open-iscsi|multipath-tools"
)
_INSTALL = re.compile(r"^Inst ([^\s:]+)\S* (?:\[(\S+)\] )?\((\S+)", re.MULTILINE)


class Pending(BaseModel):
    """A host's pending updates.

    `packages` maps names to new versions, and `reboot` says why a reboot is already due. `broken`
    means that dpkg has unfinished work. `stuck` lists the VMs that cannot be live-migrated, and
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
        """The reason why the host must be drained and rebooted, or "" if there is none."""
        return self.reboot or ", ".join([*filter(DISRUPTIVE.fullmatch, self.packages)][:3])

    @property
    def due(self) -> bool:
        """Whether the host needs an upgrade, a reboot or a dpkg repair."""
        return bool(self.packages or self.reboot or self.broken)


def upgrades(simulation: str) -> dict[str, str]:
    """Parse the output of `apt-get --simulate` into new versions by package."""
    return {name: new for name, _, new in _INSTALL.findall(simulation)}


def changes_release(simulation: str) -> bool:
    """Whether the upgrade would change the Debian release, as `stable` sources eventually do."""
    return any(
        name == "base-files" and _numbers(old)[:1] != _numbers(new)[:1]
        for name, old, new in _INSTALL.findall(simulation)
    )


def newer_kernel(running: str, installed: Iterable[str]) -> str:
    """Return the newest installed kernel of the running flavor, or "" if it is already running."""
    return "" if (newest := _kernels(running, installed)[-1]) == running else newest


def old_kernels(running: str, installed: Iterable[str]) -> list[str]:
    """List the kernels of the running flavor that are older than the running one's predecessor."""
    kernels = _kernels(running, installed)
    return kernels[: max(kernels.index(running) - 1, 0)]


def _kernels(running: str, installed: Iterable[str]) -> list[str]:
    """List the kernels of the running flavor, oldest first."""

    def split(release: str) -> tuple[list[int], str]:
        flavor = re.sub(r"^[\d.+~-]*((deb|bpo)[\du+.]*-)?", "", release)
        return _numbers(release.removesuffix(flavor)), flavor

    same = {each for each in installed if split(each)[1] == split(running)[1]} | {running}
    return sorted(same, key=lambda each: (split(each)[0], each == running))


def harmless(names: Iterable[str]) -> list[str]:
    """Return the packages that can be upgraded without a drain."""
    return [each for each in names if not DISRUPTIVE.fullmatch(each)]


def _numbers(version: str) -> list[int]:
    return [int(each) for each in re.findall(r"\d+", version)]
