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
from ipaddress import IPv4Interface
from pathlib import Path
from typing import Any, NamedTuple

from sidecars.runtime.process import run

INNER, OUTER = "br-int", "br-ex"
WIRE, PLUG = "bob-wire", "bob-vms"  # two ends: that of the host, and that in the switch
CONF = Path("/proc/sys/net")
NEVER, OWN = "8", "1"  # for which addresses the kernel answers ARP: none, or those of this very NIC
ETHTOOL = 0x8946  # SIOCETHTOOL, and its orders for checksums, parts of packets, and large ones
OFFLOADS = (0x17, 0x19, 0x1F, 0x24)
UPLINK = Path("/run/bob/compute/uplink")  # the name of the guests' NIC, for compute HA


class Veth(NamedTuple):
    """A veth pair between a NIC of the host and a bridge."""

    wire: str
    plug: str
    bridge: str


GUESTS, OVERLAY = Veth(WIRE, PLUG, OUTER), Veth("bob-ovl-wire", "bob-ovl", "br-overlay")


def words(address: str) -> list[tuple[str, int]]:
    """An address on the wire, or its first half, as 16-bit words and their places in it."""
    plain = address.replace(":", "")
    return [(plain[at : at + 4], at // 2) for at in range(0, len(plain), 4)]


def match(place: int, address: str) -> list[str]:
    """Words for tc: the address (or how it begins) stands `place` bytes before the IP packet."""
    found: list[str] = []
    for word, at in words(address):
        found += ["match", f"u{4 * len(word)}", f"0x{word}", f"0x{'f' * len(word)}"]
        found += ["at", str(at - place)]
    return found


TO, FROM = 14, 8
ANY = ["match", "u32", "0", "0"]
EVERYBODY = ["match", "u8", "0x01", "0x01", "at", f"-{TO}"]


def filters(
    nic: str, own: str, vms: str, tunnel: IPv4Interface, wire: str = WIRE
) -> list[list[str]]:
    """What `tc filter add` wants; the NIC has the address `own`, those of VMs begin with `vms`.

    Who asks for the address of a switch gets its answer alone: the host has that address, too, and
    would answer for the NIC, which leads past the switch.
    """
    ours, theirs, by_us = match(TO, own), match(TO, vms), match(FROM, own)
    switches = [
        "match", "u16", "0x0806", "0xffff", "at", "-2",
        "match", "u32", hex(int(tunnel.network[0])), hex(int(tunnel.netmask)), "at", "24",
    ]  # fmt: skip

    def act(way: str, what: str, device: str) -> list[str]:
        return ["action", "mirred", way, what, "dev", device]

    table: list[tuple[str, str, list[str]]] = [
        (nic, "ingress", [*ours, "flowid", "1:1"]),
        (nic, "ingress", [*theirs, *act("egress", "redirect", wire)]),
        (nic, "ingress", [*switches, *act("egress", "redirect", wire)]),
        (nic, "ingress", [*ANY, *act("egress", "mirror", wire)]),
        (nic, "egress", [*by_us, *theirs, *act("egress", "mirror", wire)]),
        (nic, "egress", [*by_us, *EVERYBODY, *act("egress", "mirror", wire)]),
        (wire, "ingress", [*ours, *act("ingress", "redirect", nic)]),
        (wire, "ingress", [*EVERYBODY, *act("egress", "mirror", nic)]),
        (wire, "ingress", [*ANY, *act("egress", "redirect", nic)]),
    ]
    return [
        ["dev", device, side, "protocol", "all", "prio", str(number), "u32", *rule]
        for number, (device, side, rule) in enumerate(table, start=1)
    ]


def links(*which: str) -> list[dict[str, Any]]:
    """What `ip` says of NICs."""
    found: list[dict[str, Any]] = json.loads(run("ip", "-json", "address", "show", *which) or "[]")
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
    # All that everybody gets comes in here, too. It was answered already.
    set_kernel(bridge, arp_ignore=OWN, arp_announce="2", rp_filter="1")
    run("ip", "address", "replace", str(tunnel), "dev", bridge)
    run("ip", "link", "set", bridge, "up")


def share(nic: str, vms: str, kind: str, tunnel: IPv4Interface, veth: Veth = GUESTS) -> None:
    """Have a bridge use a NIC that belongs to the host."""
    (link,) = links("dev", nic)
    if not Path("/sys/class/net", veth.wire).exists():
        run("ip", "link", "add", veth.wire, "type", "veth", "peer", "name", veth.plug)
    for end in (veth.wire, veth.plug):
        run("ip", "link", "set", end, "mtu", str(link["mtu"]), "up")
        if kind == "netdev":
            finish_packets(end)
    # What is for the NIC must look like ours at this end already, or nobody here takes it.
    run("ip", "link", "set", veth.wire, "address", str(link["address"]))
    # Its sender has no route over this NIC: that is as it should be.
    set_kernel(veth.wire, rp_filter="0")
    # With a switch that is a program the kernel hears this end, too, and would answer twice.
    set_kernel(veth.plug, arp_ignore=NEVER)
    run("ip", "link", "set", nic, "promisc", "on")
    for device in (veth.wire, nic):
        run("tc", "qdisc", "del", "dev", device, "clsact", check=False)
        run("tc", "qdisc", "add", "dev", device, "clsact")
    for rule in filters(nic, str(link["address"]), vms, tunnel, veth.wire):
        run("tc", "filter", "add", *rule)
    plug(veth.plug, veth.bridge)


def dedicate(nic: str, mtu: int) -> None:
    """Give a NIC to the VMs alone. A larger MTU than theirs stays."""
    (link,) = links("dev", nic)
    set_kernel(nic, arp_ignore=NEVER)
    run("ip", "link", "set", nic, "up")
    plug(nic)
    if link["mtu"] < mtu:
        run("ip", "link", "set", nic, "mtu", str(mtu))


def shared_drift(nic: str, vms: str, tunnel: IPv4Interface, veth: Veth = GUESTS) -> str:
    """What differs from the state that `share` leaves; "" when nothing."""
    found = {link["ifname"]: link for link in links()}
    for end in (veth.wire, veth.plug):
        if "UP" not in found.get(end, {}).get("flags", ()):
            return f"{end} is down"
        if found[end]["mtu"] != found[nic]["mtu"]:
            return f"the MTU of {nic} has changed"
    if found[veth.wire]["address"] != found[nic]["address"]:
        return f"the MAC address of {nic} has changed"
    if "PROMISC" not in found[nic]["flags"]:
        return f"{nic} is not promiscuous"
    wanted = filters(nic, found[nic]["address"], vms, tunnel, veth.wire)
    for device, side in dict.fromkeys((rule[1], rule[2]) for rule in wanted):
        shown = run("tc", "filter", "show", "dev", device, side, check=False)
        for rule in wanted:
            if rule[1:3] == [device, side] and f" pref {rule[6]} u32 " not in shown:
                return f"{device} has lost a tc filter"
        if "to device *" in shown:
            return f"a tc filter of {device} leads to a NIC that is gone"
    return ""


def dedicated_drift(nic: str, mtu: int) -> str:
    """What differs from the state that `dedicate` leaves; "" when nothing."""
    (link,) = links("dev", nic)
    if link["mtu"] < mtu:
        return f"{nic} has an MTU of {link['mtu']}"
    return "" if "UP" in link["flags"] else f"{nic} is down"


def finish_packets(device: str) -> None:
    """Have a veth leave nothing to hardware that is not there: the switch is a program."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as asked:
        for order in OFFLOADS:
            value = array.array("I", [order, 0])
            request = struct.pack("16sP", device.encode(), value.buffer_info()[0])
            fcntl.ioctl(asked, ETHTOOL, request)


def leave(nic: str, veth: Veth = GUESTS) -> None:
    """Take back what `share` has done to a NIC."""
    run("tc", "qdisc", "del", "dev", nic, "clsact", check=False)
    run("ip", "link", "set", nic, "promisc", "off")
    run("ip", "link", "del", veth.wire, check=False)


def main() -> None:
    """See above."""
    parser = argparse.ArgumentParser()
    parser.add_argument("--address", help="this host's address on the NIC that VMs share")
    parser.add_argument("--nic", help="a NIC dedicated to VMs")
    parser.add_argument("--mtu", help="the minimum MTU of that NIC", type=int, default=0)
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
    if given.check:
        found = [shared_drift(nic, given.vms, given.tunnel, veth) for veth, nic in shared.items()]
        found.append(dedicated_drift(uplink, given.mtu) if given.nic else "")
        sys.exit(next(filter(None, found), None))
    if given.leave:
        for veth, nic in shared.items():
            leave(nic, veth)
        return
    tunnels = OVERLAY.bridge if given.overlay else OUTER
    bridges(given.datapath, *([tunnels] if given.overlay else []))
    if given.nic:
        dedicate(uplink, given.mtu)
    for veth, nic in shared.items():
        share(nic, given.vms, given.datapath, given.tunnel, veth)
    reach_others(given.tunnel, given.vms, tunnels)
    UPLINK.parent.mkdir(parents=True, exist_ok=True)
    UPLINK.write_text(uplink)


if __name__ == "__main__":
    try:
        main()
    except OSError as error:
        sys.exit(str(error))
