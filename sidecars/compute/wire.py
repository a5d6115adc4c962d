"""Connects the VMs' switch (Open vSwitch) to the site network, at each boot.

A dedicated VM NIC is added to the switch. Otherwise VMs share the host's NIC, whose address, routes
and network manager are left untouched. tc filters recognise VM traffic by its MAC prefix and pass
it to the switch through a veth pair:

- Incoming frames are redirected to the switch if addressed to a VM, and mirrored there if addressed
  to anything else but the host.
- The host's outgoing frames for VMs, and its broadcasts, are mirrored to the switch and also sent
  out, since the VM may be local or remote.
- Frames from the switch for the host are injected as if received on the NIC. Broadcasts go out and
  also reach the host on the veth, where it answers ARP. Everything else goes out.

Each switch has its own tunnel address. Like a VM's address it sits on the external bridge, because
the userspace datapath can send tunnel traffic no other way. With `--overlay` it sits on a separate
bridge, which shares the tenant NIC in the same way.

See trunk.py for VLANs, and rollback.py for how a setup that cuts the host off is undone. `--check`
changes nothing, and exits with 1 if a NIC's setup has drifted.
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
WIRE, PLUG = "bob-wire", "bob-vms"  # the veth pair's host end and switch end
CONF = Path("/proc/sys/net")
NEVER, OWN = "8", "1"  # arp_ignore: reply for no address, or only for the NIC's own
# SIOCETHTOOL; `OFFLOADS` are its checksum, scatter-gather and segmentation commands
ETHTOOL = 0x8946
OFFLOADS = (0x17, 0x19, 0x1F, 0x24)
UPLINK = Path("/run/bob/compute/uplink")  # the name of the guests' NIC, for compute HA
# udev applies sysctl.d to each new NIC, before or after this program sets its own values.
SYSCTLS = Path("/run/sysctl.d/90-bob-vms.conf")
# The host has no route over the veth. With the userspace datapath, the host also receives frames on
# the switch's end.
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
    """Build the tc filters for a shared NIC. `own` is its MAC address, `vms` the VMs' prefix.

    ARP requests for tunnel addresses go only to the switch. The host owns that address too, and
    would reply with the NIC's MAC address, so that traffic would bypass the switch.
    """
    ours, theirs, by_us = match(TO, own), match(TO, vms), match(FROM, own)
    switches = [
        "match", "u16", "0x0806", "0xffff", "at", "-2",
        "match", "u32", hex(int(tunnel.network[0])), hex(int(tunnel.netmask)), "at", "24",
    ]  # fmt: skip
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
    """Return the parsed output of `ip address show`."""
    shown = run("ip", "-details", "-json", "address", "show", *which)
    found: list[dict[str, Any]] = json.loads(shown or "[]")
    return found


def nic_of(address: str) -> str:
    """Return the NIC that has this address, or exit if none does."""
    for link in links():
        if any(each.get("local") == address for each in link.get("addr_info", ())):
            return str(link["ifname"])
    sys.exit(f"no NIC of this host has the address {address}")


def bridges(kind: str, *more: str) -> None:
    """Create the Neutron agent's two bridges and any in `more`, with datapath type `kind`."""
    for name in (INNER, OUTER, *more):
        run(
            "ovs-vsctl", "--timeout=20", "--may-exist", "add-br", name,
            "--", "set", "bridge", name, f"datapath_type={kind}",
        )  # fmt: skip


def plug(port: str, bridge: str = OUTER) -> None:
    """Add a port to a bridge, and remove all others except Neutron's patch ports."""
    for other in run("ovs-vsctl", "--timeout=20", "list-ports", bridge).split():
        if other != port and not other.startswith("phy-"):
            run("ovs-vsctl", "--timeout=20", "del-port", bridge, other)
    run("ovs-vsctl", "--timeout=20", "--may-exist", "add-port", bridge, port)


def set_kernel(device: str, **values: str) -> None:
    """Set a NIC's IPv4 sysctls, and disable IPv6 on it."""
    for name, value in values.items():
        (CONF / "ipv4/conf" / device / name).write_text(value)
    ipv6 = CONF / "ipv6/conf" / device / "disable_ipv6"
    if ipv6.exists():
        ipv6.write_text("1")


def reach_others(tunnel: IPv4Interface, vms: str, bridge: str = OUTER) -> None:
    """Assign this host's tunnel endpoint address to a bridge."""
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
    """Return all filters for a shared NIC, and the MTU of its veth pair."""
    (link,) = (each for each in found if each["ifname"] == nic)
    rules = filters(nic, link["address"], vms, tunnel, veth.wire)
    parent = trunk.parent_of(found, nic) if kind == "system" else None
    if parent is None:
        return rules, link["mtu"]
    tagged = trunk.shared(parent, trunk.vlans_on(found, parent["ifname"]), vms, veth.wire)
    return [*tagged, *rules], parent["mtu"]


def share(nic: str, vms: str, kind: str, tunnel: IPv4Interface, veth: Veth = GUESTS) -> None:
    """Connect a bridge to a NIC that the host also uses, and to its parent trunk if any."""
    (link,) = links("dev", nic)
    rules, mtu = _sharing(links(), nic, vms, tunnel, veth, kind)
    if not Path("/sys/class/net", veth.wire).exists():
        # udev replaces a random MAC address, and may do so after we have set ours.
        pair = "type", "veth", "peer", "name", veth.plug
        run("ip", "link", "add", veth.wire, "address", str(link["address"]), *pair)
    for end in (veth.wire, veth.plug):
        run("ip", "link", "set", end, "mtu", str(mtu), "up")
        if kind == "netdev":
            finish_packets(end)
    # The veth needs the NIC's MAC address, or the kernel drops frames for the host as foreign.
    run("ip", "link", "set", veth.wire, "address", str(link["address"]))
    set_kernel(veth.wire, **ON_WIRE)
    set_kernel(veth.plug, **ON_PLUG)
    run("ip", "link", "set", nic, "promisc", "on")
    tc.replace(rules)
    plug(veth.plug, veth.bridge)


def dedicate(nic: str, mtu: int, lan_vlan: int = 0) -> None:
    """Dedicate a NIC to the VMs, and raise its MTU to at least `mtu`."""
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
    """Describe how the setup made by `share` has drifted, or return ""."""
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
    """Describe how the setup made by `dedicate` has drifted, or return ""."""
    (link,) = links("dev", nic)
    if link["mtu"] < mtu:
        return f"{nic} has an MTU of {link['mtu']}"
    if "UP" not in link["flags"]:
        return f"{nic} is down"
    return tc.drift(trunk.dedicated(nic, lan_vlan)) if lan_vlan else ""


def finish_packets(device: str) -> None:
    """Disable offloads on a veth, as the userspace datapath has no hardware to complete them."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as asked:
        for order in OFFLOADS:
            value = array.array("I", [order, 0])
            request = struct.pack("16sP", device.encode(), value.buffer_info()[0])
            fcntl.ioctl(asked, ETHTOOL, request)


def leave(nic: str, veth: Veth = GUESTS) -> None:
    """Undo `share` or `dedicate` on a NIC."""
    if parent := trunk.parent_of(links(), nic):
        tc.clear(parent["ifname"])
    tc.clear(nic)
    run("ip", "link", "set", nic, "promisc", "off", check=False)
    run("ip", "link", "del", veth.wire, check=False)


def sysctls() -> str:
    """Render the content of `SYSCTLS`."""
    return "".join(
        f"-net/ipv4/conf/{device}/{name} = {value}\n"
        for veth in (GUESTS, OVERLAY)
        for device, values in zip(veth, (ON_WIRE, ON_PLUG, ON_BRIDGE), strict=True)
        for name, value in values.items()
    )


@dataclass(frozen=True)
class Wiring:
    """The desired network setup. `shared` holds the NICs that the host also uses."""

    uplink: str
    shared: dict[Veth, str]
    vms: str
    tunnel: IPv4Interface
    datapath: str
    mtu: int
    lan_vlan: int

    def apply(self) -> None:
        """Apply the setup, first releasing the previous uplink if it was a different NIC."""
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
        """Describe how the setup made by `apply` has drifted, or return ""."""
        for veth, nic in self.shared.items():
            if found := shared_drift(nic, self.vms, self.tunnel, veth, self.datapath):
                return found
        dedicated = GUESTS not in self.shared
        return dedicated_drift(self.uplink, self.mtu, self.lan_vlan) if dedicated else ""


def main() -> None:
    """Apply, check or undo the setup given on the command line."""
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
        except OSError as error:  # not permitted in a container, where VMs work anyway
            sys.stderr.write(f"cannot size the connection table: {error}\n")


if __name__ == "__main__":
    try:
        main()
    except OSError as error:
        sys.exit(str(error))
