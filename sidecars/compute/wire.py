"""Connects the switch of the VMs (Open vSwitch) with the network of their users, at each boot.

A host with a NIC for VMs gives that to the switch. On others they share the NIC of the host, and
nothing of that is changed: its address, its routes and whoever manages them stay as they are. The
kernel hands over what is for VMs, which it knows by how their addresses on the wire begin:

    wire -> NIC      for a VM: to the switch; for any other address but the host's: there, too
    host -> NIC      the same, besides going out: the VM may be here or elsewhere
    switch -> "wire" for this host: as if it had come in by the NIC; for everybody: out, and here
                     (on "wire" itself: what is asked for this host's address is answered there);
                     all else: out

The switches of all hosts reach each other by an address of their own. It lies on the outer one, as
that of a VM would: a switch that is a program sends tunnels by nothing else. With `--overlay` it
lies on another bridge, which shares the NIC of the tenant network in the same way.

VLANs: see trunk.py. A set-up that cuts the host off is undone: see rollback.py.
`--check` changes nothing and exits with 1 when a NIC has lost what this program set up.
"""

from __future__ import annotations

import argparse
import array
import fcntl
import json
import socket
import struct
import sys
from dataclasses import dataclass
from functools import partial
from ipaddress import IPv4Interface
from pathlib import Path
from typing import Any, NamedTuple

from sidecars.compute import conntrack, rollback, tc, trunk
from sidecars.compute.tc import ANY, EVERYBODY, FROM, TO, match, mirred
from sidecars.compute.tc import words as words
from sidecars.runtime.process import run

INNER, OUTER = "br-int", "br-ex"
WIRE, PLUG = "bob-wire", "bob-vms"  # two ends: that of the host, and that in the switch
CONF = Path("/proc/sys/net")
NEVER, OWN = "8", "1"  # for which addresses the kernel answers ARP: none, or those of this very NIC
ETHTOOL = 0x8946  # SIOCETHTOOL, and its orders for checksums, parts of packets, and large ones
OFFLOADS = (0x17, 0x19, 0x1F, 0x24)
UPLINK = Path("/run/bob/compute/uplink")  # the name of the guests' NIC, for compute HA
# udev applies sysctl.d to each new NIC, before or after this program sets its own values.
SYSCTLS = Path("/run/sysctl.d/90-bob-vms.conf")
# The host has no route over the wire. With the userspace switch, it also hears the plug.
ON_WIRE, ON_PLUG = {"rp_filter": "0"}, {"arp_ignore": NEVER}
# Broadcasts arrive on the bridge too, but have been answered already.
ON_BRIDGE = {"arp_ignore": OWN, "arp_announce": "2", "rp_filter": "1"}


class Veth(NamedTuple):
    """A veth pair between a NIC of the host and a bridge."""

    wire: str
    plug: str
    bridge: str


GUESTS, OVERLAY = Veth(WIRE, PLUG, OUTER), Veth("bob-ovl-wire", "bob-ovl", "br-overlay")


def filters(
    nic: str, own: str, vms: str, tunnel: IPv4Interface, wire: str = WIRE
) -> list[list[str]]:
    """What `tc filter add` wants; the NIC has the address `own`, those of VMs begin with `vms`.

    Who asks for the address of a switch gets its answer alone: the host has that address, too, and
    would answer for the NIC, which leads past the switch.
    """
    ours, theirs, by_us = match(TO, own), match(TO, vms), match(FROM, own)
    switches = [
        "match",
        "u16",
        "0x0806",
        "0xffff",
        "at",
        "-2",
        "match",
        "u32",
        hex(int(tunnel.network[0])),
        hex(int(tunnel.netmask)),
        "at",
        "24",
    ]
    table: list[tuple[str, str, list[str]]] = [
        (nic, "ingress", [*ours, "flowid", "1:1"]),
        (nic, "ingress", [*theirs, *mirred("egress", "redirect", wire)]),
        (nic, "ingress", [*switches, *mirred("egress", "redirect", wire)]),
        (nic, "ingress", [*ANY, *mirred("egress", "mirror", wire)]),
        (nic, "egress", [*by_us, *theirs, *mirred("egress", "mirror", wire)]),
        (nic, "egress", [*by_us, *EVERYBODY, *mirred("egress", "mirror", wire)]),
        (wire, "ingress", [*ours, *mirred("ingress", "redirect", nic)]),
        (wire, "ingress", [*EVERYBODY, *mirred("egress", "mirror", nic)]),
        (wire, "ingress", [*ANY, *mirred("egress", "redirect", nic)]),
    ]
    return [
        tc.rule(device, side, "all", number, "u32", *rule)
        for number, (device, side, rule) in enumerate(table, start=1)
    ]


def links(*which: str) -> list[dict[str, Any]]:
    """What `ip` says of NICs."""
    shown = run("ip", "-details", "-json", "address", "show", *which)
    found: list[dict[str, Any]] = json.loads(shown or "[]")
    return found


def nic_of(address: str) -> str:
    """The NIC that has an address."""
    for link in links():
        if any(each.get("local") == address for each in link.get("addr_info", ())):
            return str(link["ifname"])
    sys.exit(f"no NIC of this host has the address {address}")


def bridges(kind: str, *more: str) -> None:
    """The two switches of Neutron's agent, and others."""
    for name in (INNER, OUTER, *more):
        run(
            "ovs-vsctl", "--timeout=20", "--may-exist", "add-br", name,
            "--", "set", "bridge", name, f"datapath_type={kind}",
        )  # fmt: skip


def plug(port: str, bridge: str = OUTER) -> None:
    """Make a NIC a port of a bridge, and whatever else was there none."""
    for other in run("ovs-vsctl", "--timeout=20", "list-ports", bridge).split():
        if other != port and not other.startswith("phy-"):
            run("ovs-vsctl", "--timeout=20", "del-port", bridge, other)
    run("ovs-vsctl", "--timeout=20", "--may-exist", "add-port", bridge, port)


def set_kernel(device: str, **values: str) -> None:
    """How the kernel takes part in IPv4 on a NIC; in IPv6 it does not."""
    for name, value in values.items():
        (CONF / "ipv4/conf" / device / name).write_text(value)
    ipv6 = CONF / "ipv6/conf" / device / "disable_ipv6"
    if ipv6.exists():
        ipv6.write_text("1")


def reach_others(tunnel: IPv4Interface, vms: str, bridge: str = OUTER) -> None:
    """Give a bridge the address by which the switches of other hosts reach this one."""
    if bridge != OUTER:
        run("ip", "address", "del", str(tunnel), "dev", OUTER, check=False)
        run("ovs-vsctl", "--timeout=20", "remove", "bridge", OUTER, "other_config", "hwaddr")
    others = json.loads(run("ip", "-json", "route", "show", "root", str(tunnel.network)) or "[]")
    if taken := [each["dst"] for each in others if each.get("dev") != bridge]:
        sys.exit(
            f"{tunnel.network} is reserved for tunnels between hosts, but there is a route to "
            f"{taken[0]}"
        )
    mac = ":".join([vms, *(f"{byte:02x}" for byte in tunnel.packed[1:])])
    run("ovs-vsctl", "--timeout=20", "set", "bridge", bridge, f"other_config:hwaddr={mac}")
    set_kernel(bridge, **ON_BRIDGE)
    run("ip", "address", "replace", str(tunnel), "dev", bridge)
    run("ip", "link", "set", bridge, "up")


def _sharing(
    found: list[dict[str, Any]], nic: str, vms: str, tunnel: IPv4Interface, veth: Veth, kind: str
) -> tuple[list[tc.Filter], int]:
    """All filters for a shared NIC, and the MTU of its veth pair."""
    (link,) = (each for each in found if each["ifname"] == nic)
    rules = filters(nic, link["address"], vms, tunnel, veth.wire)
    parent = trunk.parent_of(found, nic) if kind == "system" else None
    if parent is None:
        return rules, link["mtu"]
    tagged = trunk.shared(parent, trunk.vlans_on(found, parent["ifname"]), vms, veth.wire)
    return [*tagged, *rules], parent["mtu"]


def share(nic: str, vms: str, kind: str, tunnel: IPv4Interface, veth: Veth = GUESTS) -> None:
    """Have a bridge use a NIC that belongs to the host, and the trunk below it."""
    (link,) = links("dev", nic)
    rules, mtu = _sharing(links(), nic, vms, tunnel, veth, kind)
    if not Path("/sys/class/net", veth.wire).exists():
        run("ip", "link", "add", veth.wire, "type", "veth", "peer", "name", veth.plug)
    for end in (veth.wire, veth.plug):
        run("ip", "link", "set", end, "mtu", str(mtu), "up")
        if kind == "netdev":
            finish_packets(end)
    # What is for the NIC must look like ours at this end already, or nobody here takes it.
    run("ip", "link", "set", veth.wire, "address", str(link["address"]))
    set_kernel(veth.wire, **ON_WIRE)
    set_kernel(veth.plug, **ON_PLUG)
    run("ip", "link", "set", nic, "promisc", "on")
    tc.replace(rules)
    plug(veth.plug, veth.bridge)


def dedicate(nic: str, mtu: int, lan_vlan: int = 0) -> None:
    """Give a NIC to the VMs alone. A larger MTU than theirs stays."""
    (link,) = links("dev", nic)
    set_kernel(nic, arp_ignore=NEVER)
    run("ip", "link", "set", nic, "up")
    plug(nic)
    tc.clear(nic)
    if lan_vlan:
        tc.replace(trunk.dedicated(nic, lan_vlan))
    if link["mtu"] < mtu:
        run("ip", "link", "set", nic, "mtu", str(mtu))


def shared_drift(
    nic: str, vms: str, tunnel: IPv4Interface, veth: Veth = GUESTS, kind: str = "netdev"
) -> str:
    """What differs from the state that `share` leaves; "" when nothing."""
    found = {link["ifname"]: link for link in links()}
    rules, mtu = _sharing(list(found.values()), nic, vms, tunnel, veth, kind)
    for end, values in ((veth.wire, ON_WIRE), (veth.plug, ON_PLUG)):
        if "UP" not in found.get(end, {}).get("flags", ()):
            return f"{end} is down"
        if found[end]["mtu"] != mtu:
            return f"the MTU of {nic} has changed"
        for name, value in values.items():
            if (CONF / "ipv4/conf" / end / name).read_text().strip() != value:
                return f"{name} of {end} has changed"
    if found[veth.wire]["address"] != found[nic]["address"]:
        return f"the MAC address of {nic} has changed"
    if "PROMISC" not in found[nic]["flags"]:
        return f"{nic} is not promiscuous"
    return tc.drift(rules)


def dedicated_drift(nic: str, mtu: int, lan_vlan: int = 0) -> str:
    """What differs from the state that `dedicate` leaves; "" when nothing."""
    (link,) = links("dev", nic)
    if link["mtu"] < mtu:
        return f"{nic} has an MTU of {link['mtu']}"
    if "UP" not in link["flags"]:
        return f"{nic} is down"
    return tc.drift(trunk.dedicated(nic, lan_vlan)) if lan_vlan else ""


def finish_packets(device: str) -> None:
    """Have a veth leave nothing to hardware that is not there: the switch is a program."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as asked:
        for order in OFFLOADS:
            value = array.array("I", [order, 0])
            request = struct.pack("16sP", device.encode(), value.buffer_info()[0])
            fcntl.ioctl(asked, ETHTOOL, request)


def leave(nic: str, veth: Veth = GUESTS) -> None:
    """Take back what `share` or `dedicate` has done to a NIC."""
    if parent := trunk.parent_of(links(), nic):
        tc.clear(parent["ifname"])
    tc.clear(nic)
    run("ip", "link", "set", nic, "promisc", "off", check=False)
    run("ip", "link", "del", veth.wire, check=False)


def sysctls() -> str:
    """The content of `SYSCTLS`."""
    return "".join(
        f"-net/ipv4/conf/{device}/{name} = {value}\n"
        for veth in (GUESTS, OVERLAY)
        for device, values in zip(veth, (ON_WIRE, ON_PLUG, ON_BRIDGE), strict=True)
        for name, value in values.items()
    )


@dataclass(frozen=True)
class Wiring:
    """What the options ask for. `shared` has the NICs that the host uses too."""

    uplink: str
    shared: dict[Veth, str]
    vms: str
    tunnel: IPv4Interface
    datapath: str
    mtu: int
    lan_vlan: int

    def apply(self) -> None:
        """Set it up, in place of what an earlier run did with another NIC."""
        for file in (SYSCTLS, UPLINK):
            file.parent.mkdir(parents=True, exist_ok=True)
        SYSCTLS.write_text(sysctls())
        if UPLINK.exists() and (former := UPLINK.read_text()) != self.uplink:
            leave(former)
        tunnels = OVERLAY.bridge if OVERLAY in self.shared else OUTER
        bridges(self.datapath, *({tunnels} - {OUTER}))
        if GUESTS not in self.shared:
            dedicate(self.uplink, self.mtu, self.lan_vlan)
        for veth, nic in self.shared.items():
            share(nic, self.vms, self.datapath, self.tunnel, veth)
        reach_others(self.tunnel, self.vms, tunnels)
        UPLINK.write_text(self.uplink)

    def undo(self) -> None:
        """Give the NICs back to the host."""
        for veth, nic in ({GUESTS: self.uplink} | self.shared).items():
            leave(nic, veth)
        run("ovs-vsctl", "--timeout=20", "--if-exists", "del-port", OUTER, self.uplink, check=False)
        if GUESTS not in self.shared:
            (CONF / "ipv4/conf" / self.uplink / "arp_ignore").write_text("0")

    def drift(self) -> str:
        """What differs from the state that `apply` leaves; "" when nothing."""
        for veth, nic in self.shared.items():
            if found := shared_drift(nic, self.vms, self.tunnel, veth, self.datapath):
                return found
        dedicated = GUESTS not in self.shared
        return dedicated_drift(self.uplink, self.mtu, self.lan_vlan) if dedicated else ""


def main() -> None:
    """See above."""
    parser = argparse.ArgumentParser()
    parser.add_argument("--address", help="this host's address on the NIC that VMs share")
    parser.add_argument("--nic", help="a NIC dedicated to VMs")
    parser.add_argument("--mtu", help="the minimum MTU of that NIC", type=int, default=0)
    parser.add_argument("--lan-vlan", help="the VLAN id of mgmt on that NIC", type=int, default=0)
    parser.add_argument("--overlay", help="this host's address on the NIC that tunnels share")
    parser.add_argument("--vms", help="the MAC prefix of VMs")
    parser.add_argument("--tunnel", help="the VXLAN endpoint address", type=IPv4Interface)
    parser.add_argument("--datapath", help="system (kernel) or netdev (userspace)")
    parser.add_argument("--check", action="store_true", help="only report drift")
    parser.add_argument("--leave", action="store_true", help="undo the set-up")
    given = parser.parse_args()
    uplink = given.nic or nic_of(given.address)
    shared = {} if given.nic else {GUESTS: uplink}
    if given.overlay:
        shared[OVERLAY] = nic_of(given.overlay)
    wiring = Wiring(
        uplink, shared, given.vms, given.tunnel, given.datapath, given.mtu, given.lan_vlan
    )
    if given.check:
        sys.exit(wiring.drift() or None)
    if given.leave:
        wiring.undo()
        SYSCTLS.unlink(missing_ok=True)
        return
    reachable = partial(rollback.reaches, rollback.peers())
    rollback.guarded(repr(wiring), wiring.apply, wiring.undo, reachable)
    if given.datapath == "system":
        try:
            conntrack.limit()
        except OSError as error:  # a host in a container may not, and its VMs work all the same
            sys.stderr.write(f"cannot size the connection table: {error}\n")


if __name__ == "__main__":
    try:
        main()
    except OSError as error:
        sys.exit(str(error))
