"""The systemd units that run VMs on a host, and their host-specific configuration."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Interface, IPv4Network
from pathlib import Path

from sidecars.compute.cpus import Cpu
from sidecars.runtime import nas

HOME = Path("/var/lib/bob/compute")
CONFIG = HOME / "etc"  # shared by all units, which see it as /etc/bob
STARTED = Path("/run/bob/compute")  # <unit>: the version that was started last
WIRE, SWITCH, COMPUTE = "bob-vm-wire", "bob-vm-switch", "nova-compute"
ROUTER, DHCP = "bob-vm-router", "bob-vm-dhcp"
ROUTING = {
    ROUTER: ("Neutron L3 agent", "neutron-l3-agent"),
    DHCP: ("Neutron DHCP agent", "neutron-dhcp-agent"),
    "bob-vm-metadata": ("Neutron metadata agent", "neutron-metadata-agent"),
}
MACS = "fa:b0:b0"  # the VMs' MAC prefix; Neutron's `base_mac`
TUNNELS = IPv4Network("198.18.0.0/15")  # reserved for benchmarks (RFC 2544), so no site uses it
CA = "ca.pem"  # of the APIs, the database and the queue
CEPH = "ceph.conf"  # the service's own, including its key; empty without Ceph
# A bind mount of the host's own file would keep whatever a DHCP client last wrote into that inode.
RESOLVER, RESOLVER_TEXT = "resolv.conf", "nameserver 127.0.0.1\noptions timeout:2 attempts:3\n"

ONESHOT = """\
[Unit]
Description=Wire of the virtual machines
Wants=network-online.target openvswitch-switch.service
After=network-online.target openvswitch-switch.service

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/usr/bin/python3 {home}/wire.py {wire}
{version}
[Install]
WantedBy=multi-user.target
"""
# Without MALLOC_ARENA_MAX, glibc keeps a heap for each of nova-compute's libvirt and RBD threads.
DAEMON = """\
[Unit]
Description={title}
Wants={after}
After={after}
StartLimitIntervalSec=0

[Service]
ExecStart={command}
Restart=always
RestartSec=2
SyslogIdentifier={program}
Environment=REQUESTS_CA_BUNDLE=/etc/bob/{ca} MALLOC_ARENA_MAX=2
TimeoutStopSec=10
LimitNOFILE=65536
{place}{version}
[Install]
WantedBy=multi-user.target
"""
INSIDE = """\
RootDirectory={root}
MountAPIVFS=yes
BindPaths=/dev /run /var/lib/nova /var/lib/neutron
BindReadOnlyPaths=/etc/hosts {config}/resolv.conf:/etc/resolv.conf {config}:/etc/bob
"""
EMULATED, START, TRANSFER = "emulated.py", "start.py", "transfer.py"
SWITCH_START = "switch.py"
EXTENSIONS, IPSEC = "router.conf", "bob_ipsec.py"  # of the L3 agent, once they are deployed
WRAPPERS = {COMPUTE: START, SWITCH: SWITCH_START, ROUTER: "router.py", DHCP: "dhcp.py"}
TPM_STATE = Path("/var/lib/libvirt/swtpm")
# Nova chooses among the host's firmware, and moves a TPM's state with its VM.
ON_HOST, ISCSI = "on-host.sh", Path("/etc/iscsi")
OF_STORAGE = f"BindPaths=-{nas.MOUNTS} -{ISCSI}\n" + "".join(
    f"BindReadOnlyPaths=-{HOME}/{ON_HOST}:/usr/sbin/{each}\n"
    for each in ("iscsiadm", "multipath", "multipathd")
)
OF_LIBVIRT = f"BindReadOnlyPaths=-/usr/share/qemu/firmware\nBindPaths=-{TPM_STATE}\n"
DRIVER = f"""\
BindReadOnlyPaths={HOME}/{EMULATED}:/usr/lib/python3/dist-packages/nova/virt/{EMULATED}
"""
# Keeps routers running while their agent restarts.
ALONE = "KillMode=process\n"
ENTER = "/usr/bin/unshare --mount --propagation unchanged /bin/sh {home}/enter.sh {root} {config}"
VERSION = "ExecStartPre=/bin/sh -c 'mkdir -p {place}; echo {version} >{place}/{unit}'\n"


@dataclass(frozen=True)
class Host:
    """A compute host's settings and capabilities. `nic` is its dedicated VM NIC, if any."""

    name: str
    address: str
    nic: str
    kvm: bool
    datapath: str
    gateway: str = ""
    resolvers: tuple[str, ...] = ()
    storage: str = ""
    """Ceph's fsid if VM disks are on Ceph; empty if they are local files."""
    closed: bool = False
    """Whether the host refuses new VMs, because it uses local disks and others use Ceph."""
    tenant: str = ""
    """The host's address on the tenant network. If set, that network carries VXLAN."""
    mtu: int = 1500
    """The MTU of the guests' networks."""
    vlans: tuple[int, ...] = ()
    """The VLANs that the host itself uses on the guests' NIC."""
    trunk: bool = True
    """Whether the guests' NIC, or its parent, can carry their VLANs."""
    lan_vlan: int = 0
    """The VLAN id of mgmt on `nic`; 0 if it is untagged there."""
    cpu: Cpu | None = None
    """The CPU that the host offers VMs; None without KVM."""
    tpm: bool = False
    """Whether the host can emulate a TPM."""
    nas: str = ""
    """Bob's directory on the export that holds all root disks, if there is one."""

    @property
    def wire(self) -> str:
        """The command-line arguments for wire.py."""
        place = f"--nic {self.nic} --mtu {self.mtu}" if self.nic else f"--address {self.address}"
        if self.nic and self.lan_vlan:
            place += f" --lan-vlan {self.lan_vlan}"
        if self.tenant and self.datapath == "netdev":
            place += f" --overlay {self.tenant}"
        return f"{place} --vms {MACS} --tunnel {self.tunnel} --datapath {self.datapath}"

    @property
    def tunnel(self) -> IPv4Interface:
        """The tunnel endpoint: an address in `TUNNELS` with the low bits of the host's."""
        end = int(IPv4Address(self.address)) & int(TUNNELS.hostmask)
        return IPv4Interface((int(TUNNELS[0]) + end, TUNNELS.prefixlen))

    @property
    def vxlan_address(self) -> str:
        """The VXLAN source address.

        The kernel datapath can send from any host address, the userspace one only from a bridge.
        """
        return self.tenant if self.tenant and self.datapath == "system" else str(self.tunnel.ip)

    def settings(self, cpu: str = "cpu_mode = host-model\n") -> dict[str, str]:
        """Return the host-specific configuration files. `cpu` comes from `cpus.settings`.

        Nova's CPU check is disabled because it refuses migrations between identical hosts (Nova bug
        2039803). libvirt checks anyway.
        """
        cpu = cpu if self.kvm else "cpu_mode = none\n"
        nova = f"""\
[DEFAULT]
host = {self.name}
my_ip = {self.address}
compute_driver = {"libvirt.LibvirtDriver" if self.kvm else "emulated.EmulatedDriver"}
[libvirt]
virt_type = {"kvm" if self.kvm else "qemu"}
{cpu}live_migration_inbound_addr = {self.address}
live_migration_uri = qemu+tls://%s/system?no_sanity=1&pkipath=/etc/bob/libvirt
live_migration_with_native_tls = true
live_migration_permit_auto_converge = true
num_pcie_ports = 16
[vnc]
server_listen = {self.address}
server_proxyclient_address = {self.address}
[workarounds]
disable_compute_service_check_for_ffu = true
skip_cpu_compare_on_dest = true
"""
        if self.tpm:  # libvirt chowns the TPM state when the VM starts
            nova += "[libvirt]\nswtpm_enabled = true\nswtpm_user = root\nswtpm_group = root\n"
        if self.storage:
            nova += f"""\
[libvirt]
images_type = rbd
images_rbd_pool = vms
images_rbd_ceph_conf = /etc/bob/{CEPH}
rbd_user = nova
rbd_secret_uuid = {self.storage}
disk_cachemodes = network=writeback
hw_disk_discard = unmap
"""
        elif self.nas:
            # Nova would delete the base images of a host that has been down for a day.
            nova += (
                f"[DEFAULT]\ninstances_path = {self.nas}/{nas.INSTANCES}\n"
                "[image_cache]\nmanager_interval = -1\n[libvirt]\nhw_disk_discard = unmap\n"
            )
        elif not self.kvm:
            # An emulated CPU boots with many small reads, each of which would block if uncached.
            nova += "[libvirt]\ndisk_cachemodes = file=writeback\n"
        neutron = f"""\
[DEFAULT]
host = {self.name}
dnsmasq_dns_servers = {",".join(self.resolvers)}
[ovs]
datapath_type = {self.datapath}
local_ip = {self.vxlan_address}
"""
        if self.datapath == "netdev":
            # Internal ports would not return to the routers' namespaces after a switch restart.
            neutron += "[DEFAULT]\novs_use_veth = true\n"
        return {"nova-host.conf": nova, "neutron-host.conf": neutron}


def units(
    host: Host, root: Path, config: Mapping[str, str], *, routes: bool = False
) -> dict[str, str]:
    """Render each unit, in start order. `routes` adds the router, DHCP and metadata agents.

    Each unit embeds a digest of everything it reads, so any change also changes the unit.
    """

    def version(unit: str, *parts: str) -> str:
        digest = hashlib.sha256("\0".join(parts).encode()).hexdigest()[:16]
        return VERSION.format(place=STARTED, version=digest, unit=unit)

    def daemon(
        unit: str,
        title: str,
        after: str,
        program: str,
        kind: str,
        *,
        alone: bool = False,
        emulated: bool = False,
    ) -> str:
        files = [name for name in sorted(config) if name.startswith(kind)]
        files += [EXTENSIONS] if unit == ROUTER and EXTENSIONS in config else []
        words = [f"/usr/bin/{program}", *(f"--config-file /etc/bob/{name}" for name in files)]
        place = ALONE if alone else INSIDE.format(root=root, config=CONFIG)
        if wrapper := WRAPPERS.get(unit):
            words.insert(0, f"/usr/bin/python3 /etc/bob/{wrapper}")
            files.append(wrapper)
        if alone:
            words.insert(0, ENTER.format(home=HOME, root=root, config=CONFIG))
            files.append("enter.sh")
        if unit == COMPUTE:
            place += OF_LIBVIRT + OF_STORAGE
            if host.nas:  # or Nova would create the directory on the system disk
                place += f"ExecStartPre=/usr/bin/test -d {host.nas}/{nas.INSTANCES}\n"
        if unit == ROUTER and IPSEC in config:
            place += "Environment=PYTHONPATH=/etc/bob\n"
            files.append(IPSEC)
        if emulated:
            place += DRIVER
            files.append(EMULATED)
        texts = (config[name] for name in files)
        return DAEMON.format(
            title=title,
            after=after,
            ca=CA,
            command=" ".join(words),
            place=place,
            program=program,
            version=version(unit, str(root), program, *texts),
        )

    wire = config["wire.py"]
    routing = {
        unit: daemon(unit, title, f"{SWITCH}.service", program, "neutron", alone=True)
        for unit, (title, program) in ROUTING.items()
        if routes
    }
    return {
        WIRE: ONESHOT.format(home=HOME, wire=host.wire, version=version(WIRE, wire, host.wire)),
        SWITCH: daemon(
            SWITCH,
            "Neutron Open vSwitch agent",
            f"{WIRE}.service",
            "neutron-openvswitch-agent",
            "neutron",
        ),
        COMPUTE: daemon(
            COMPUTE,
            "OpenStack Compute",
            f"{SWITCH}.service libvirtd.service",
            "nova-compute",
            "nova",
            emulated=not host.kvm,
        ),
        **routing,
    }


def version_of(text: str) -> str:
    """Extract the version digest from a unit's text."""
    return text.partition("echo ")[2].partition(" ")[0]
