"""Manages the units that run VMs on this host: wire.py, the Open vSwitch agent, nova-compute.

Servers also run routers and DHCP for project networks. All are systemd units, so they outlive Nomad
and start at boot. A unit restarts when its own configuration changes; VMs keep running.

    host.py IMAGE NODE HOST:PORT
"""

from __future__ import annotations

import fcntl
import json
import os
import platform
import re
import shutil
import sys
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import asdict, replace
from ipaddress import IPv4Address
from pathlib import Path
from typing import Any

from sidecars.compute import capacity, cpus, own_macs, uplink, vm_nic
from sidecars.compute.systemd import UNITS, bring_up, invocations, write
from sidecars.compute.units import (
    CA,
    CEPH,
    CONFIG,
    EMULATED,
    HOME,
    IPSEC,
    ISCSI,
    ON_HOST,
    RESOLVER,
    RESOLVER_TEXT,
    ROUTER,
    STARTED,
    TPM_STATE,
    TRANSFER,
    WRAPPERS,
    Host,
    units,
)
from sidecars.runtime import consul
from sidecars.runtime.daemon import Daemon, serve
from sidecars.runtime.files import write_if_changed
from sidecars.runtime.log import LOG
from sidecars.runtime.nas import MOUNTS
from sidecars.runtime.process import run
from sidecars.runtime.settings import secrets_directory

HOSTS = "compute/hosts/"
ROOTS = HOME / "root"  # the images, unpacked
VMS, PORTS = Path("/var/lib/nova/instances"), Path("/var/lib/neutron")
MODULE = Path("/sys/module/openvswitch")
NICS, UP = Path("/sys/class/net"), 1
# With systemd-resolved, /etc/resolv.conf lists only the local stub.
RESOLVERS = (Path("/run/systemd/resolve/resolv.conf"), Path("/etc/resolv.conf"))
AGENT = Path("/etc/bob/consul-mgmt/consul.json")
PROCESSES, CPU = Path("/proc"), Path("/proc/cpuinfo")
KVM, CREATE_VM = Path("/dev/kvm"), 0xAE01
HYPERVISOR = "hypervisor.py"
PROGRAMS = ("wire.py", "enter.sh", "guests.py", EMULATED, HYPERVISOR)  # shipped with this script
CERTIFICATE = Path("/etc/bob/nomad/agent.pem")
CALM_SECONDS = 60.0
CPU_SECONDS = 600.0  # how often other hosts' CPUs are reread; hosts join far less often
ROLE_SECONDS = 60.0  # delay until a new server runs routers; the other servers' keep working


class Records:
    """The host records in Consul.

    `token` must allow reading the inventory and writing the hosts' capabilities.
    """

    def __init__(self, token: str) -> None:
        self._consul = consul.Consul(consul.AGENT, lambda: token, HOSTS)

    def _read(self, key: str) -> dict[str, Any]:
        found = self._consul.call("GET", f"kv/{key}")
        if found is None:
            raise consul.Unreachable(f"{key} is missing in Consul")
        return dict(found)

    def node(self, name: str) -> dict[str, Any]:
        """Return a node's inventory entry, or {} if it has none."""
        nodes = self._read("bob/cluster?raw")["inventory"]["nodes"]
        return next((dict(node) for node in nodes if node["name"] == name), {})

    def inventory_index(self) -> int:
        """Return the inventory's Consul index, a cheap way to detect changes."""
        return self._consul.block("kv/bob/cluster?keys&stale", 0, int(consul.CALL_SECONDS))[1]

    def is_server(self, name: str) -> bool:
        """Return whether the node has the server role."""
        return bool(self._read(f"bob/nodes/{name}?raw&stale")["role"] == "server")

    def any_on_ceph(self) -> bool:
        """Return whether any host keeps its VMs' disks on Ceph."""
        return any(json.loads(each.value).get("storage") for each in self._consul.read().values())

    def other_cpus(self, name: str) -> list[cpus.Cpu]:
        """Return the CPUs that the other nodes have published."""
        nodes = {node["name"] for node in self._read("bob/cluster?raw")["inventory"]["nodes"]}
        hosts = self._consul.read().items()
        return cpus.of_records(
            json.loads(each.value) for key, each in hosts if key in nodes - {name}
        )

    def tell(self, host: Host) -> None:
        """Publish the host's record, from which `bob launch` creates the VMs' network."""
        self._consul.call("PUT", f"kv/{HOSTS}{host.name}", asdict(host))


def gateway() -> str:
    """Return this host's default gateway, or "" if it has none."""
    words = run("ip", "-4", "route", "show", "default").split()
    return words[words.index("via") + 1] if "via" in words else ""


def resolvers(files: Iterable[Path] = RESOLVERS, agent: Path = AGENT) -> tuple[str, ...]:
    """Return this host's non-loopback DNS servers, or Consul's recursors if there are none."""
    file = next(file for file in files if file.exists())
    found = re.findall(r"^nameserver\s+([0-9.]+)\s*$", file.read_text(), re.MULTILINE)
    others = tuple(each for each in found if not IPv4Address(each).is_loopback)
    if others or not agent.exists():
        return others
    behind = json.loads(agent.read_text()).get("recursors", ())
    return tuple(each for each in behind if re.fullmatch("[0-9.]+", each))


def can_kvm() -> bool:
    """Return whether hardware-accelerated KVM works.

    /dev/kvm may exist and still refuse to create VMs, or be a software implementation slower than
    emulation. In one measurement, a VM that boots in 40 s was not half booted after 10 minutes.
    """
    if platform.machine() == "x86_64" and not re.search(r"\b(vmx|svm)\b", CPU.read_text()):
        return False
    try:
        with KVM.open("rb") as device:
            os.close(fcntl.ioctl(device, CREATE_VM, 0))
    except OSError:
        return False
    return True


def can_tpm(root: Path) -> bool:
    """Return whether the host has swtpm and the image's Nova can use it.

    Zed's Nova looks for swtpm in its own image instead of asking libvirt, and would not start.
    """
    nova = root / "usr/lib/python3/dist-packages/nova/virt/libvirt/host.py"
    return bool(shutil.which("swtpm_setup")) and "supports_vtpm" in nova.read_text()


def datapath() -> str:
    """Return the Open vSwitch datapath: `system` if the kernel module loads, else `netdev`."""
    if not MODULE.exists():
        run("modprobe", "-q", "openvswitch", check=False)
    return "system" if MODULE.exists() else "netdev"


def with_storage(host: Host, ceph: str, any_on_ceph: Callable[[], bool], vms: Path = VMS) -> Host:
    """Switch the host to Ceph once it has no local VM disks, as Nova has one backend per host.

    Until then the host accepts no VMs if others use Ceph, because Nova would silently rebuild an
    evacuated VM from its image.
    """
    fsid = re.search(r"^fsid = (\S+)$", ceph, re.MULTILINE)
    if host.storage or not fsid:
        return host
    if any(vms.glob("*/disk")):
        return replace(host, closed=any_on_ceph())
    return replace(host, storage=fsid[1], closed=False)


def raise_ends() -> None:
    """Bring up any VM tap device that is down.

    This was observed on a busy host, when the port was added to the switch before its tap existed.
    """
    for end in NICS.glob("tap*"):
        if not int((end / "flags").read_text(), 16) & UP:
            LOG.info("%s was down; bringing it up", end.name)
            run("ip", "link", "set", end.name, "up", check=False)


def clean(root: Path) -> None:
    """Remove old unpacked images, unless a process, such as a router's, still runs in one."""
    for place in ROOTS.iterdir():
        if place != root and not place.name.endswith(".new") and not is_used(place):
            shutil.rmtree(place, ignore_errors=True)


def is_used(root: Path) -> bool:
    """Return whether any process has this directory as its root."""
    for process in PROCESSES.glob("[0-9]*/root"):
        with suppress(OSError):  # the process has just exited
            if process.samefile(root):
                return True
    return False


def rarely(
    ask: Callable[[], bool], now: Callable[[], float] = time.monotonic
) -> Callable[[], bool]:
    """Rate-limit `ask` to one call per `ROLE_SECONDS`. Calls in between return False."""
    due = now()

    def asked() -> bool:
        nonlocal due
        if now() < due:
            return False
        due = now() + ROLE_SECONDS
        return ask()

    return asked


class ComputeHost(Daemon):
    """Reconciles the units. They keep running when this daemon exits."""

    interval, interruptible = 3.0, True

    def __init__(self, root: Path, name: str, address: str) -> None:
        super().__init__(address)
        self._root, self._fault = root, "starting"
        self._task, self._secrets = Path(os.environ["NOMAD_TASK_DIR"]), secrets_directory()
        self._records = Records((self._secrets / "token").read_text().strip())
        self._ceph = (self._secrets / CEPH).read_text()
        node = self._records.node(name)
        self._host = Host(
            name,
            address.rpartition(":")[0],
            node.get("vm_nic") or "",
            kvm=can_kvm(),
            lan_vlan=node.get("vm_nic_vlan") or 0,
            datapath=datapath(),
            gateway=gateway(),
            resolvers=resolvers(),
            tenant=node.get("addresses", {}).get("tenant", ""),
            mtu=int((self._task / "mtu").read_text()),
            tpm=can_tpm(root),
            nas="".join(each.read_text().strip() for each in self._secrets.glob("nas")),
        )
        self._addresses = list(node.get("addresses", {}).values())
        self._inventory_index = 0
        self._capacity = json.loads((self._task / "capacity.json").read_text())
        self._routes = (UNITS / f"{ROUTER}.service").exists()
        self._is_server = rarely(lambda: self._records.is_server(name))
        self._config: dict[str, str] = {}
        self._certificates: tuple[int, ...] = ()
        self._reconciled: object = None
        self._own_macs = own_macs.Filters()
        self._published: Host | None = None
        self._cpu_model = (self._task / "cpu-model").read_text().strip()
        self._other_cpus: list[cpus.Cpu] = []
        self._began, self._cpus_due = time.monotonic(), 0.0

    def start(self) -> None:
        for place, mode in (
            (CONFIG, 0o700),
            (VMS, 0o711),
            (PORTS, 0o711),
            (STARTED, 0o755),
            (MOUNTS, 0o755),
            (ISCSI, 0o755),
        ):
            place.mkdir(mode=mode, parents=True, exist_ok=True)
        TPM_STATE.mkdir(mode=0o711, parents=True, exist_ok=True)
        write_if_changed(CONFIG / RESOLVER, RESOLVER_TEXT, 0o644)
        programs = [self._task / name for name in (*WRAPPERS.values(), TRANSFER)]
        programs += self._task.glob(IPSEC)
        for file in (*self._secrets.glob("*.conf"), self._secrets / CA, *programs):
            self._install(CONFIG / file.name, file.read_text())
        for file in self._task.glob(ON_HOST):
            write_if_changed(HOME / ON_HOST, file.read_text(), 0o755)
        for program in PROGRAMS:
            self._install(HOME / program, (self._task / program).read_text())

    def cycle(self) -> None:
        try:
            self._configure_libvirt()
            self._routes = self._routes or self._is_server()
            # Querying systemd spawns a process, so first check /run for unit starts and stops.
            period = time.monotonic() // CALM_SECONDS
            state = self._routes, invocations(), uplink.fingerprint(), period
            if self._fault or state != self._reconciled:
                self._reconcile()
                self._reconciled = state
            raise_ends()
            if not self._host.nic:
                self._own_macs.reconcile()
        except (OSError, consul.Unreachable) as error:
            self._fault = str(error)
            LOG.warning("%s", error)

    def health(self, path: str) -> tuple[int, str]:
        fault = self._fault
        return (503, fault) if fault else (200, "ready to run VMs")

    def _install(self, place: Path, text: str) -> None:
        write(place, text)
        self._config[place.name] = text

    def _configure_libvirt(self) -> None:
        """Configure libvirt at startup and whenever a certificate is renewed."""
        issued = tuple(
            each.stat().st_mtime_ns for each in (CERTIFICATE, self._secrets / "qemu.pem")
        )
        if issued != self._certificates:
            run("python3", str(HOME / HYPERVISOR), self._host.address, str(self._secrets))
            self._certificates = issued

    def _cpu_settings(self) -> str:
        """Return Nova's CPU options, based on the CPUs of all hosts.

        Those are not cached during the first minutes, while the other hosts are still publishing.
        """
        own, now = self._host.cpu, time.monotonic()
        if own is None:
            return ""
        if now >= self._cpus_due or now - self._began < CPU_SECONDS:
            self._other_cpus = self._records.other_cpus(self._host.name)
            self._cpus_due = now + CPU_SECONDS
        return cpus.settings(self._cpu_model, [own, *self._other_cpus])

    def _follow_inventory(self) -> None:
        """Pick up a changed `vm_nic`. If Consul is unreachable, keep the current wiring."""
        with suppress(consul.Unreachable):
            if (index := self._records.inventory_index()) != self._inventory_index:
                if node := self._records.node(self._host.name):
                    nic, vlan = node.get("vm_nic") or "", node.get("vm_nic_vlan") or 0
                    self._host = replace(self._host, nic=nic, lan_vlan=vlan)
                self._inventory_index = index

    def _reconcile(self) -> None:
        self._follow_inventory()
        host = with_storage(self._host, self._ceph, self._records.any_on_ceph)
        if host.kvm and host.cpu is None:
            host = replace(host, cpu=cpus.parse(run("virsh", "domcapabilities", "--virttype=kvm")))
        links = uplink.links()
        if conflict := vm_nic.conflict_in(links, host.nic, self._addresses):
            raise OSError(f"{conflict}: {vm_nic.CURE}")
        self._host = host = uplink.with_vlans(host, links)
        if host != self._published:
            self._records.tell(host)
            self._published = host
        offer = capacity.settings(
            self._capacity, capacity.osd_memory(), on_ceph=bool(host.storage), closed=host.closed
        )
        for file, text in (host.settings(self._cpu_settings()) | {capacity.FILE: offer}).items():
            self._install(CONFIG / file, text)
        down = bring_up(units(host, self._root, self._config, routes=self._routes))
        self._fault = f"{down[0]} is not running: journalctl -u {down[0]}" if down else ""
        if not down:
            uplink.reconcile(host)
            clean(self._root)


if __name__ == "__main__":
    serve(lambda: ComputeHost(ROOTS / sys.argv[1], *sys.argv[2:]))
