"""Runs one emulated host as a container: plugs in its NICs, boots it and kills it.

Used only by the mainboard, which runs in the switch's network namespace. Commands that name no
namespace therefore act on the switch.
"""

from __future__ import annotations

import json
import os
import signal
import socket
import subprocess
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

from bob.machine.programs import run
from bob.sandbox import drives
from bob.sandbox.cgroups import Hierarchies

REBOOT_EXIT_CODE = 133  # systemd-nspawn's exit code when the guest reboots
NSPAWN_SETTINGS = {"SYSTEMD_SECCOMP": "0", "SYSTEMD_NSPAWN_API_VFS_WRITABLE": "network"}
_GRACEFUL = signal.SIGRTMIN + 4  # systemd as PID 1: power off


@dataclass(frozen=True)
class Nic:
    """One network interface of a host. `parked` is its name on the switch while the host is off."""

    name: str
    mac: str
    address: str  # with prefix length; "" if unconfigured
    port: str
    bridge: str
    parked: str


@dataclass(frozen=True)
class Host:
    """A host's configuration, which its mainboard reads from a file."""

    name: str
    netns: str
    switch_netns: str
    nics: tuple[Nic, ...]
    cgroup: str
    hierarchies: dict[str, str]
    dir: str  # holds upper, work, root, docker, drives, run, console.log, host.pid
    image: str  # the overlay's lowerdir: colon-separated, top layer first
    binds: tuple[str, ...]  # "directory on the machine:path in the host"
    serial_port: int
    drives: tuple[
        str, ...
    ] = ()  # file names in the `drives` directory, and device names in the host
    readonly_binds: tuple[str, ...] = ()

    def save(self, path: Path) -> None:
        """Write the configuration file atomically."""
        temporary = path.with_suffix(".new")
        temporary.write_text(json.dumps(asdict(self), indent=1))
        temporary.rename(path)

    @classmethod
    def load(cls, path: Path) -> Host:
        record = json.loads(path.read_text())
        nics = tuple(Nic(**nic) for nic in record["nics"])
        lists = {
            name: tuple(record.get(name, ())) for name in ("binds", "drives", "readonly_binds")
        }
        return cls(**record | {"nics": nics, **lists})


class Container:
    """Starts and kills the container of one host. Not thread-safe: the mainboard holds a lock."""

    def __init__(self, host: Host) -> None:
        self.host = host
        self.dir = Path(host.dir)
        self.hierarchies = Hierarchies.from_json(host.hierarchies)
        self.process: subprocess.Popen[bytes] | None = None
        # Kept open for the life of this process; the loop devices detach when it exits.
        files = [self.dir / "drives" / name for name in host.drives]
        self._drives = drives.attach(host.name, files, self.dir / "devices", self.dir / "run/sys")

    def start(self) -> None:
        """Boot the host."""
        self._plug_in()
        self._mount_root()
        with (self.dir / "console.log").open("ab") as console:
            self.process = subprocess.Popen(
                self._command(),
                stdin=subprocess.DEVNULL,
                stdout=console,
                stderr=console,
                start_new_session=True,
                env=os.environ | NSPAWN_SETTINGS,
            )
        (self.dir / "host.pid").write_text(str(self.process.pid))

    def kill(self) -> None:
        """Kill the host immediately, even if it is frozen or already dead.

        The NICs are unplugged first. A host that loses power just goes silent, whereas the kernel
        would close the connections of killed processes.
        """
        self._unplug()
        self.hierarchies.kill(self.host.cgroup)
        if self.process is not None:
            self.process.wait(5)
        (self.dir / "host.pid").unlink(missing_ok=True)
        self.hierarchies.remove(self.host.cgroup)

    def ask_to_shut_down(self) -> None:
        """Signal the host's PID 1 to power off gracefully."""
        if self.process is not None and (init := init_pid(self.process.pid)):
            os.kill(init, _GRACEFUL)

    def _command(self) -> list[str]:
        host, folder = self.host, self.host.dir
        binds = [
            f"--bind={folder}/docker:/var/lib/docker",
            f"--bind={folder}/run:/run/bmc",
            f"--bind={folder}/run/watchdog:/dev/watchdog",
            *(f"--bind={bind}" for bind in host.binds),
            *(f"--bind-ro={bind}" for bind in host.readonly_binds),
            *(f"--bind={folder}/devices/{name}:/dev/{name}" for name in (*host.drives, "disk")),
            *(f"--bind={dev}" for dev in _devices()),
        ]
        return [
            *in_cgroups(self.hierarchies.make(host.cgroup)),
            "systemd-nspawn", "--quiet", "--register=no", "--keep-unit", "--boot",
            f"--directory={folder}/root", f"--machine={host.name}", f"--hostname={host.name}",
            f"--network-namespace-path=/run/netns/{host.netns}", "--resolv-conf=off",
            "--timezone=off", "--link-journal=no", "--console=pipe", "--capability=all", *binds,
        ]  # fmt: skip

    def _mount_root(self) -> None:
        root = self.dir / "root"
        if root.is_mount():
            return
        layers = f"lowerdir={self.host.image},upperdir={self.dir}/upper,workdir={self.dir}/work"
        run("mount", "-t", "overlay", "overlay", "-o", layers, str(root))

    def _plug_in(self) -> None:
        """Move the NICs into a new network namespace, so a reboot clears rules and routes.

        The switch ports are kept, along with any faults on them.
        """
        self._unplug()
        host = self.host
        present = {name for _, name in socket.if_nameindex()}
        switch, inside = [], ["link set lo up"]
        for nic in host.nics:
            if nic.parked not in present:
                if nic.port in present:
                    switch.append(f"link del {nic.port}")
                switch += [
                    f"link add {nic.port} type veth peer name {nic.parked} address {nic.mac}",
                    f"link set {nic.port} master {nic.bridge} up",
                ]
            switch.append(f"link set {nic.parked} netns {host.netns} name {nic.name}")
            inside += [f"addr add {nic.address} dev {nic.name}"] if nic.address else []
            inside.append(f"link set {nic.name} up")
        run("ip", "netns", "add", host.netns)
        run("ip", "-batch", "-", text="\n".join(switch))
        run("ip", "-n", host.netns, "-batch", "-", text="\n".join(inside))

    def _unplug(self) -> None:
        """Park the NICs on the switch, down and without addresses, and drop the namespace."""
        host = self.host
        if not Path("/run/netns", host.netns).exists():
            return
        moves = [
            f"link set {nic.name} netns {host.switch_netns} name {nic.parked}" for nic in host.nics
        ]
        # The host may have renamed or removed a NIC. Such a NIC is recreated at power-on.
        run("ip", "-n", host.netns, "-force", "-batch", "-", text="\n".join(moves), check=False)
        run("ip", "netns", "del", host.netns, check=False)


def init_pid(supervisor: int) -> int | None:
    """Return the outer PID of a container's init, the only child of its systemd-nspawn."""
    try:
        children = Path(f"/proc/{supervisor}/task/{supervisor}/children").read_text().split()
    except OSError:
        return None
    return int(children[0]) if children else None


def in_cgroups(dirs: Sequence[Path]) -> list[str]:
    """Return an argv prefix that runs a command in these cgroup directories."""
    join = 'echo 0 > "$1/cgroup.procs" || exit 1'
    script = f'while [ "$1" != -- ]; do {join}; shift; done; shift; exec "$@"'
    return ["/bin/sh", "-c", script, "in-cgroups", *map(str, dirs), "--"]


def _devices() -> list[str]:
    """List the devices to pass into a host.

    /dev/kvm is included only with VT-x or AMD-V, which Bob requires for KVM. If libvirt sees a
    /dev/kvm that it cannot open, it re-probes QEMU on every call.
    """
    has_kvm = {"vmx", "svm"} & {*Path("/proc/cpuinfo").read_text().split()}
    return [each for each in ("/dev/net/tun", *["/dev/kvm"] * bool(has_kvm)) if Path(each).exists()]
