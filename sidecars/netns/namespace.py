"""A network namespace whose `eth0` is a Neutron port on this host's integration bridge."""

from __future__ import annotations

import json
import shutil
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path

from sidecars.netns.records import Assignment
from sidecars.runtime.process import run

HOME = Path("/run/bob-netns")  # in memory, because it holds projects' keys
NAMESPACES, NICS = Path("/run/netns"), Path("/sys/class/net")
KERNEL_DATAPATH, SYSCTL = Path("/sys/module/openvswitch"), Path("/proc/sys/net")
PREFIX, BRIDGE, NIC = "bns", "br-int", "eth0"
VSCTL = "ovs-vsctl", "--timeout=10"
SECURITY_GROUP_TABLE = 71
RESERVED = "0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16"


def ruleset(wanted: Assignment, forwarding: str) -> str:
    """Render the nftables rules. `forwarding` has the chains of a program that routes. Pure."""
    own = IPv4Network(wanted.subnet.cidr)
    # On an overlay, an address that happens to equal a host's belongs to the project.
    hosts = [e for e in wanted.protected if not (wanted.subnet.overlay and IPv4Address(e) in own)]
    return f"""\
flush ruleset
table ip bob {{
  set protected {{
    type ipv4_addr; flags interval; auto-merge
    elements = {{ {", ".join((*RESERVED, *hosts))} }}
  }}
  chain output {{
    type filter hook output priority filter; policy accept;
    tcp flags & (syn | ack) == syn ip daddr @protected reject with tcp reset
  }}
{forwarding}}}
"""


def switch_ports() -> set[str]:
    """Return the namespaces that have a port on the bridge. Those outlive a reboot."""
    return {each for each in run(*VSCTL, "list-ports", BRIDGE).split() if each.startswith(PREFIX)}


def existing() -> set[str]:
    """Return the names of the namespaces, also of those half created or half removed."""
    return {each.name for place in (HOME, NAMESPACES) for each in place.glob(f"{PREFIX}*")}


@dataclass(frozen=True)
class Namespace:
    """A namespace. Its directory and the host's end of its veth pair have the same name."""

    name: str

    @classmethod
    def of(cls, port: str) -> Namespace:
        return cls(PREFIX + port.replace("-", "")[:12])

    @property
    def path(self) -> Path:
        return NAMESPACES / self.name

    @property
    def directory(self) -> Path:
        return HOME / self.name

    @property
    def exists(self) -> bool:
        return self.path.exists() and (NICS / self.name).exists()

    @property
    def has_link(self) -> bool:
        """Whether both ends of its veth pair are up."""
        with suppress(OSError):
            return (NICS / self.name / "carrier").read_text().strip() == "1"
        return False

    def run(self, *argv: str, check: bool = True) -> str:
        """Run a command inside. Raises `OSError`."""
        return run("nsenter", f"--net={self.path}", *argv, check=check)

    def create(self) -> None:
        """Create the namespace and its veth pair, in place of any remains."""
        self.remove()
        self.directory.mkdir(mode=0o700)
        run("ip", "netns", "add", self.name)
        run("ip", "link", "add", self.name, "type", "veth", "peer", NIC, "netns", self.name)

    def configure(self, wanted: Assignment, forwarding: str) -> None:
        """Set firewall, address and routes, and plug the port in. Idempotent."""
        subnet, replica = wanted.subnet, wanted.replica
        (rules := self.directory / "rules.nft").write_text(ruleset(wanted, forwarding))
        self.run("nft", "-f", str(rules))
        self.run(
            "sysctl", "-qew", "net.ipv4.ip_nonlocal_bind=1", "net.ipv6.conf.all.disable_ipv6=1",
            f"net.ipv4.ip_forward={int(bool(forwarding))}", "net.ipv4.tcp_tw_reuse=1",
        )  # fmt: skip
        if not KERNEL_DATAPATH.exists():  # the userspace switch completes no checksums
            self.run("ethtool", "-K", NIC, "tx", "off")
        # With that switch, the host's own stack sees the frames too, and must ignore them.
        if (ipv6 := SYSCTL / "ipv6/conf" / self.name).exists():
            (ipv6 / "disable_ipv6").write_text("1")
        run("ip", "link", "set", self.name, "mtu", str(subnet.mtu), "arp", "off", "up")
        old = {
            each["dst"] for each in json.loads(self.run("ip", "-j", "route")) if "gateway" in each
        }
        lines = (
            "link set lo up",
            f"link set {NIC} address {replica.mac} mtu {subnet.mtu} up",
            f"address replace {replica.address}/{IPv4Network(subnet.cidr).prefixlen} dev {NIC}",
            *(f"route del {each}" for each in old - subnet.routes.keys()),
            *(f"route replace {to} via {by} dev {NIC} onlink" for to, by in subnet.routes.items()),
        )
        (batch := self.directory / "ip.batch").write_text("\n".join(lines) + "\n")
        self.run("ip", "-batch", str(batch))
        run(
            *VSCTL, "--may-exist", "add-port", BRIDGE, self.name, "tag=4095", "--", "set",
            "interface", self.name, f"external_ids:iface-id={replica.port}",
            f"external_ids:attached-mac={replica.mac}", "external_ids:iface-status=active",
        )  # fmt: skip

    def is_wired(self) -> bool:
        """Return whether Neutron's agent has installed the port's flows."""
        match = f"table={SECURITY_GROUP_TABLE},in_port={self.name}"
        return "actions=" in run("ovs-ofctl", "-t10", "-OOpenFlow13", "dump-flows", BRIDGE, match)

    def remove(self) -> None:
        """Stop its programs, and remove all that exists of it."""
        if self.directory.exists():
            run("systemctl", "stop", f"bob-{self.name}-*.service")
        run(*VSCTL, "--if-exists", "del-port", BRIDGE, self.name)
        if (NICS / self.name).exists():
            run("ip", "link", "del", self.name)
        if self.path.exists():
            run("ip", "netns", "del", self.name)
        shutil.rmtree(self.directory, ignore_errors=True)
