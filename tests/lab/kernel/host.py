"""One host with a kernel of its own: the sandbox's Debian 13, emulated by QEMU."""

from __future__ import annotations

import socket
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from bob import paths
from bob.discovery import hardware
from bob.machine.caching import build_once
from bob.machine.programs import run
from bob.sandbox import image
from bob.sandbox.equipment import Equipment
from bob.storage.disks import Disk
from bob.storage.steps import NAMES
from bob.waiting import wait_for
from tests.lab.nova.nova_layers import installed

PACKAGES = ("linux-image-amd64", "lvm2", "multipath-tools")
SERVER = (
    "linux-image-amd64", "linux-sysctl-defaults", "apparmor", "chrony", "dhcpcd-base", "e2fsprogs",
    "fdisk", "libvirt-daemon-system", "libvirt-clients", "swtpm-tools", *NAMES,
)  # fmt: skip
BOOT_SECONDS = 600.0
# Runs in a mount namespace of its own. The image is made for containers, which have no udev.
ASSEMBLE = """\
set -eu; cd "$1"; mkdir root upper work
mount -t overlay overlay -o "lowerdir=$2,upperdir=upper,workdir=work" root
cd root/etc/systemd/system
rm -f systemd-udev* systemd-remount-fs.service kmod-static-nodes.service
for unit in docker.service docker.socket containerd.service multipathd.service \
    multipathd.socket ceph-crash.service; do ln -sf /dev/null $unit; done
ln -s /lib/systemd/system/systemd-networkd.service multi-user.target.wants/
cd "$1"
printf '[Match]\\nName=eth0\\n[Network]\\nAddress=10.0.2.15/24\\n' \
    >root/etc/systemd/network/a.network
echo 0123456789abcdef0123456789abcdef >root/etc/machine-id
ssh-keygen -q -t ed25519 -N '' -f root/etc/ssh/ssh_host_ed25519_key
ssh-keygen -q -t ed25519 -N '' -f key
install -D -m 600 key.pub root/root/.ssh/authorized_keys
cp root/boot/vmlinuz-* kernel; cp root/boot/initrd.img-* initrd
mke2fs -q -t ext4 -L system -d root system.raw 4G
umount root; rm -r root upper work
"""


def system(**packages: Sequence[str]) -> Path:
    """The directory with kernel, initrd, root disk and SSH key; built once.

    `packages` are its layers by name; by default the kernel and Ceph.
    """
    recipe = Equipment(debian="trixie").recipe
    wanted = packages or {"kernel": PACKAGES, "ceph": NAMES}
    layers = [installed(name, names, print, recipe) for name, names in wanted.items()]
    lower = ":".join(map(str, (*layers, image.ensure(print, recipe))))

    def build(directory: Path, _: object) -> None:
        run("unshare", "--mount", "sh", "-c", ASSEMBLE, "sh", str(directory), lower, seconds=1800)

    key = "-".join(layer.parent.name for layer in layers)
    return build_once(paths.cache_dir() / "kernel-host" / key, build, print)


@dataclass
class KernelHost:
    """It reaches nothing but the connection to its SSH. Its disks last from boot to boot."""

    directory: Path
    base: Path = field(default_factory=system)
    port: int = 0
    process: subprocess.Popen[bytes] | None = None

    def drive(self, name: str, *, failing: bool = False, path: str = "") -> list[str]:
        """QEMU's words for an empty disk of 10 GB. Every read of a `failing` one ends in EIO.

        `path` names a further way to the same disk.
        """
        file = self.directory / f"{name}.raw"
        if not file.exists():
            run("truncate", "-s", "10G", str(file))
        source = f"file.filename={file},file.locking=off"
        if failing:
            errors = "file.inject-error.0.event=read_aio,file.inject-error.0.errno=5"
            source = f"file.driver=blkdebug,file.image.filename={file},{errors},rerror=report"
        return ["-drive", f"if=none,id={path or name},driver=raw,{source}"]

    def boot(self, *devices: str, kernel: str = "") -> None:
        """Power on with these words for QEMU and the kernel, and wait for SSH and udev."""
        self.power_off()
        disk = self.directory / "system.qcow2"
        if not disk.exists():
            backing = ("-F", "raw", "-b", str(self.base / "system.raw"))
            run("qemu-img", "create", "-q", "-f", "qcow2", *backing, str(disk), "30G")
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.port = free.getsockname()[1]
        self.process = subprocess.Popen([
            "qemu-system-x86_64", "-accel", "tcg", "-m", "1536", "-nodefaults", "-display", "none",
            "-serial", f"file:{self.directory / 'console'}",
            "-kernel", self.base / "kernel", "-initrd", self.base / "initrd",
            "-append",
            f"root=LABEL=system rw console=ttyS0 quiet mitigations=off net.ifnames=0 {kernel}",
            "-drive", f"if=none,id=system,file={disk}", "-device", "virtio-blk-pci,drive=system",
            "-netdev", f"user,id=net,restrict=on,hostfwd=tcp:127.0.0.1:{self.port}-:22",
            "-device", "virtio-net-pci,netdev=net,romfile=", "-device", "virtio-rng-pci", *devices,
        ])  # fmt: skip

        def answers() -> bool:
            assert self.process.poll() is None, "QEMU has ended"
            return self.attempt("udevadm settle").returncode == 0

        wait_for(answers, what="the host boots", deadline=BOOT_SECONDS, interval=2.0)

    def power_off(self) -> None:
        """What its kernel has not written to disk is lost."""
        if self.process:
            self.process.kill()
            self.process.wait()
            self.process = None

    def _ssh(self, script: str) -> list[str | Path]:
        options = ("BatchMode=yes", "ConnectTimeout=20", "StrictHostKeyChecking=no")
        ssh = ["ssh", "-q", "-F", "none", "-i", self.base / "key", "-p", str(self.port)]
        ssh += [f"-o{option}" for option in (*options, "UserKnownHostsFile=/dev/null")]
        return [*ssh, "root@127.0.0.1", script]

    def attempt(self, script: str, text: str = "") -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            self._ssh(script),
            input=text, capture_output=True, text=True, timeout=BOOT_SECONDS, check=False,
        )  # fmt: skip

    def send(self, file: str | Path, place: str) -> None:
        with Path(file).open("rb") as content:
            subprocess.run(
                self._ssh(f"cat >{place}"), stdin=content, timeout=BOOT_SECONDS, check=True
            )

    def run(self, script: str, text: str = "") -> str:
        done = self.attempt(script, text)
        assert done.returncode == 0, done.stderr
        return done.stdout.strip()

    def disks(self) -> dict[str, Disk]:
        """As Bob sees them, by the last part of their stable names."""
        found = hardware.parse("host", self.run("sh -s", hardware.SCRIPT) + "\n").disks
        return {disk.alias.rpartition("/")[2]: disk for disk in found}
