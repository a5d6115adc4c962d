"""What an upgrade to the next Debian release changes on a host. Pure."""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from typing import Any

from bob.errors import UsageError
from bob.machine.debian import RELEASES, Debian, named

# All that Bob installs, and what a host needs of its own. Bob's own code is built for the old
# Python until the next `bob upgrade`.
ESSENTIAL = re.compile(
    r"python3(\.\d+)?|openssh-(server|client)|sudo|ifupdown2?|ifenslave|iproute2|ethtool|procps"
    r"|nftables|iptables|apparmor|ca-certificates|curl|chrony|tzdata|busybox-static"
    r"|docker(\.io|-ce|-registry)|haproxy|keepalived|dnsmasq-base|wireguard-(go|tools)"
    r"|influxdb|ipmitool|smartmontools|restic|libguestfs-xfs|python3-(guestfs|libnbd|rbd)"
    r"|ceph-(mon|mgr|osd|mds|common)|radosgw|nfs-(common|ganesha(-ceph)?)|fdisk"
    r"|open-iscsi|multipath-tools|openvswitch-switch|libvirt-daemon-system|ovmf|swtpm-tools"
    r"|qemu-(system-x86|block-extra|utils)"
)
_REMOVAL = re.compile(r"^Remv ([^\s:]+)", re.MULTILINE)


def request(version: str, hosts: Sequence[str], servers: Collection[str]) -> dict[str, Any]:
    """Return the parameters of an upgrade. Servers come first, since they run Ceph's monitors."""
    if (target := named(version)) != RELEASES[-1]:
        raise UsageError(
            f"hosts cannot be moved to Debian {target.version}",
            cure=f"Use --debian {RELEASES[-1].version}.",
        )
    return {"hosts": sorted(hosts, key=lambda name: name not in servers), "debian": target.version}


def with_release(sources: str, target: Debian) -> str:
    """Switch the suites in a file of apt sources, in either format. URLs and key files stay."""
    earlier = "|".join(each.codename for each in RELEASES[: RELEASES.index(target)])
    suite = re.compile(rf"(?<=[\s:])(?:{earlier})(?=(-[a-z-]+)?(\s|$))")
    return suite.sub(target.codename, sources) if earlier else sources


def essential_removals(simulation: str) -> list[str]:
    """List the packages that the host needs, and that `apt-get --simulate` would remove."""
    return sorted(filter(ESSENTIAL.fullmatch, _REMOVAL.findall(simulation)))
