"""The files that an OS installer would write on a host: host name, logins and apt sources."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from bob.provision.host_report import SANDBOX_MARK
from bob.sandbox import mirror, nameserver
from bob.sandbox.equipment import ADMIN
from bob.sandbox.layout import NodeLayout
from bob.sandbox.record import Sandbox

_ADMIN_ID = 1000

# The kernel shows all of the machine's drives to every container; show a host only its own.
_OWN_DRIVES = """\
[Service]
ExecStart=-/bin/mount --bind /run/bmc/sys/block /sys/block
ExecStart=-/bin/mount --bind /run/bmc/sys/dev /sys/dev/block
"""

# On a hybrid cgroup machine, systemd ignores the units' CPU settings. These shares approximate a
# real host: services first, then containers, then VMs. With equal shares for containers and
# services, Nomad starves and a busy host is marked as lost.
_CPU_SHARES = """\
[Service]
ExecStart=-/bin/sh -c 'cd /sys/fs/cgroup/cpu && \
mkdir -p system.slice docker nomad machine.slice && echo 1 >system.slice/cgroup.procs && \
echo 4096 >system.slice/cpu.shares && echo 2048 >docker/cpu.shares && \
echo 410 >machine.slice/cpu.shares'
"""

# Since systemd 254, services with their own root directory get the host's os-release in /run/host.
# In a container only the container manager may write there, so such services would fail to start.
_OWN_RUN = """\
[Service]
ExecStart=-/bin/umount --recursive --lazy /run/host
ExecStart=-/bin/rm -f /run/host/os-release
"""

_FIREWALL = """\
#!/usr/sbin/nft -f
flush ruleset

table inet filter {
	chain input {
		type filter hook input priority filter; policy drop;
		ct state established,related accept
		iif "lo" accept
		meta l4proto { icmp, ipv6-icmp } accept
		tcp dport 22 accept
	}
}
"""

_UNITS, _WANTED = "/lib/systemd/system", "etc/systemd/system/sysinit.target.wants"
_ENABLED_FIREWALL = {f"{_WANTED}/nftables.service": f"{_UNITS}/nftables.service"}
_ENABLED_RESOLVED = {
    f"{_WANTED}/systemd-resolved.service": f"{_UNITS}/systemd-resolved.service",
    "etc/systemd/system/dbus-org.freedesktop.resolve1.service": (
        f"{_UNITS}/systemd-resolved.service"
    ),
    "etc/resolv.conf": "../run/systemd/resolve/stub-resolv.conf",
}


@dataclass(frozen=True)
class File:
    """One file of a new host."""

    text: str
    mode: int = 0o644
    owner: int = 0
    group: int = 0


def files(sandbox: Sandbox, node: NodeLayout, image: str) -> dict[str, File]:
    """Return a new host's files by path relative to /. They are overlaid on `image`."""
    like, layout = sandbox.equipment, sandbox.layout
    own_name = "" if like.sudo else f"127.0.1.1 {node.name}\n"
    found = {
        "etc/hostname": File(f"{node.name}\n"),
        "etc/machine-id": File(f"{node.machine_id}\n"),
        SANDBOX_MARK.lstrip("/"): File(f"{layout.name}\n"),
        "etc/hosts": File(f"127.0.0.1 localhost\n::1 localhost\n{own_name}"),
        "etc/systemd/system/sandbox-cgroups.service.d/drives.conf": File(_OWN_DRIVES),
        "etc/systemd/system/sandbox-cgroups.service.d/run.conf": File(_OWN_RUN),
        "etc/systemd/system/sandbox-cgroups.service.d/shares.conf": File(_CPU_SHARES),
    }
    for path, text in mirror.configuration(layout, like.debian).items():
        found[path] = File(text)
    if like.firewall:
        found["etc/nftables.conf"] = File(_FIREWALL, 0o755)
    if like.resolved:
        settings = f"[Resolve]\nDNS={nameserver.address(layout)}\nDomains={nameserver.DOMAIN}\n"
        found["etc/systemd/resolved.conf.d/site.conf"] = File(settings)
    elif like.has_nameserver:
        settings = f"search {nameserver.DOMAIN}\nnameserver {nameserver.address(layout)}\n"
        found["etc/resolv.conf"] = File(settings)
    key = layout.ssh_key.with_suffix(".pub").read_text()
    return found | (_admin(key, image) if like.sudo else _root(key))


def links(sandbox: Sandbox) -> Mapping[str, str]:
    """Return a new host's symlinks by path relative to /."""
    like = sandbox.equipment
    return (_ENABLED_FIREWALL if like.firewall else {}) | (
        _ENABLED_RESOLVED if like.resolved else {}
    )


def _root(key: str) -> dict[str, File]:
    return {"root/.ssh/authorized_keys": File(key, 0o600)}


def _admin(key: str, image: str) -> dict[str, File]:
    """Return the files that add a sudo user and disable root login, as on cloud images."""
    accounts = {
        "passwd": File(f"{ADMIN}:x:{_ADMIN_ID}:{_ADMIN_ID}::/home/{ADMIN}:/bin/bash\n"),
        "group": File(f"{ADMIN}:x:{_ADMIN_ID}:\n"),
        "shadow": File(f"{ADMIN}:!:20000:0:99999:7:::\n", 0o640, group=42),
        "gshadow": File(f"{ADMIN}:!::\n", 0o640, group=42),
    }
    return {
        **{
            f"etc/{name}": File(_below(image, f"etc/{name}") + line.text, line.mode, 0, line.group)
            for name, line in accounts.items()
        },
        f"etc/sudoers.d/{ADMIN}": File(f"{ADMIN} ALL=(ALL:ALL) NOPASSWD:ALL\n", 0o440),
        "etc/ssh/sshd_config.d/site.conf": File("PermitRootLogin no\n"),
        f"home/{ADMIN}/.ssh/authorized_keys": File(key, 0o600, _ADMIN_ID, _ADMIN_ID),
    }


def _below(image: str, path: str) -> str:
    """Read a file from the topmost image layer that has it."""
    return next(
        file.read_text() for layer in image.split(":") if (file := Path(layer, path)).exists()
    )
