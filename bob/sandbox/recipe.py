"""The contents of the emulated hosts' image: a Debian that boots quickly as a container."""

from __future__ import annotations

import hashlib
import json
from dataclasses import dataclass, field

from bob.sandbox.layout import BRIDGE, SLOTS
from bob.sandbox.node_layout import address

RELEASES = ("bookworm", "trixie")

PACKAGES = (
    "systemd", "systemd-sysv", "udev", "dbus", "openssh-server", "sudo", "python3", "procps",
    "kmod", "libc-bin", "ca-certificates", "curl", "iproute2", "iputils-ping", "iptables",
    "nftables", "busybox-static", "docker.io", "docker-registry", "haproxy", "keepalived",
    "qemu-system-x86", "openvswitch-switch",
)  # fmt: skip

# What hosting providers add to a minimal Debian. Some hosts resolve names with systemd-resolved.
BARE_PACKAGES = ("systemd-sysv", "dbus", "openssh-server", "sudo", "systemd-resolved")
BARE_DISABLED = ("systemd-resolved.service",)

# Installed, but not running on a host without a cluster.
DISABLED = (
    "docker-registry.service",
    "haproxy.service",
    "keepalived.service",
    "openvswitch-switch.service",
    "ovs-record-hostname.service",
)

# Units that only cost time in a container: hardware, consoles, housekeeping of long-lived machines.
MASKED = (
    "apt-daily.timer", "apt-daily-upgrade.timer", "dpkg-db-backup.timer", "e2scrub_all.timer",
    "fstrim.timer", "systemd-tmpfiles-clean.timer", "e2scrub_reap.service", "remote-fs.target",
    "getty.target", "console-getty.service", "systemd-pstore.service",
    "systemd-udevd.service", "systemd-udev-trigger.service", "systemd-udevd-control.socket",
    "systemd-udevd-kernel.socket", "systemd-hwdb-update.service", "kmod-static-nodes.service",
    "systemd-modules-load.service", "systemd-random-seed.service", "systemd-update-utmp.service",
    "systemd-update-utmp-runlevel.service", "systemd-machine-id-commit.service",
    "systemd-firstboot.service", "systemd-binfmt.service", "systemd-remount-fs.service",
    "systemd-ask-password-wall.path", "systemd-ask-password-console.path",
    "dev-hugepages.mount", "dev-mqueue.mount", "sys-kernel-debug.mount",
    "sys-kernel-tracing.mount", "sys-kernel-config.mount", "sys-fs-fuse-connections.mount",
    "proc-sys-fs-binfmt_misc.automount", "systemd-repart.service", "systemd-sysext.service",
    "systemd-fsckd.socket", "systemd-sysusers.service", "systemd-pcrphase.service",
    "systemd-pcrphase-sysinit.service", "systemd-initctl.socket", "keyboard-setup.service",
)  # fmt: skip

# On a cgroup v1 machine, nspawn mounts the controllers read-only, but Docker and Nomad write to
# them.
_CGROUPS_UNIT = """\
[Unit]
Description=Make the cgroup controllers writable
DefaultDependencies=no
Before=sysinit.target

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/sh -c 'for c in /sys/fs/cgroup/*/; do [ -L "$${c%/}" ] || \
mount -o remount,bind,rw "$c" 2>/dev/null || true; done'

[Install]
WantedBy=sysinit.target
"""

# cgroupfs: systemd in a container does not own the controllers of a hybrid machine.
_DOCKER_CONFIG = {
    "exec-opts": ["native.cgroupdriver=cgroupfs"],
    "storage-driver": "overlay2",
    "log-opts": {"max-size": "10m"},
    # The sandbox registry uses plain HTTP, and the image must work in every slot.
    "insecure-registries": [f"{address(slot, 'mgmt', BRIDGE)}/32" for slot in SLOTS],
}

# containerd probes each plugin's storage at start; docker uses none of these.
_CONTAINERD_CONFIG = """\
version = 2
disabled_plugins = [
  "io.containerd.grpc.v1.cri",
  "io.containerd.snapshotter.v1.aufs",
  "io.containerd.snapshotter.v1.btrfs",
  "io.containerd.snapshotter.v1.devmapper",
  "io.containerd.snapshotter.v1.zfs",
  "io.containerd.internal.v1.opt",
  "io.containerd.tracing.processor.v1.otlp",
  "io.containerd.internal.v1.tracing",
]
"""

BARE_FILES: dict[str, str] = {
    "etc/systemd/system/sandbox-cgroups.service": _CGROUPS_UNIT,
    "etc/systemd/journald.conf.d/size.conf": "[Journal]\nSystemMaxUse=64M\n",
}
FILES: dict[str, str] = {
    **BARE_FILES,
    "etc/docker/daemon.json": json.dumps(_DOCKER_CONFIG, indent=2) + "\n",
    "etc/containerd/config.toml": _CONTAINERD_CONFIG,
}

# Installation leftovers; each host gets its own. logind is started on demand instead of at boot.
REMOVED = (
    "lib/systemd/system/multi-user.target.wants/systemd-logind.service",
    "etc/hostname",
    "etc/machine-id",
    "etc/resolv.conf",
    "var/lib/dbus/machine-id",
    "etc/ssh/ssh_host_*",
    "var/cache/apt/archives/*.deb",
    "var/lib/apt/lists/*_*",
)

LINKS: dict[str, str] = {
    "etc/systemd/system/sysinit.target.wants/sandbox-cgroups.service": (
        "/etc/systemd/system/sandbox-cgroups.service"
    ),
    **{f"etc/systemd/system/{unit}": "/dev/null" for unit in MASKED},
}


@dataclass(frozen=True)
class Recipe:
    """The definition of a host image.

    `variant` is the debootstrap variant: "minbase", or "" for Debian's default base system.
    """

    release: str = RELEASES[0]
    variant: str = "minbase"
    packages: tuple[str, ...] = PACKAGES
    disabled: tuple[str, ...] = DISABLED
    files: dict[str, str] = field(default_factory=lambda: FILES)

    def digest(self) -> str:
        """Return the cache key of the image that this recipe builds."""
        parts = [self.release, self.packages, self.disabled, self.files, REMOVED, LINKS]
        return hashlib.sha256(json.dumps(parts, sort_keys=True).encode()).hexdigest()[:16]


def of(release: str, *, bare: bool, resolved: bool) -> Recipe:
    """Return the recipe for bare hosts, or for hosts with Bob's prerequisites installed."""
    if bare:
        return Recipe(release, "", BARE_PACKAGES, BARE_DISABLED, BARE_FILES)
    added = {"docker-cli": release != RELEASES[0], "systemd-resolved": resolved}
    return Recipe(
        release, packages=(*PACKAGES, *(name for name, wanted in added.items() if wanted))
    )
