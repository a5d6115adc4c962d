"""One LACP bond with VLANs for everything, on Debian 13's kernel with its Open vSwitch and udev.

Namespaces stand for the switch with its routers, and for a VM on mgmt and one on VLAN 20.
"""

import json
from ipaddress import IPv4Address

import pytest

from bob.discovery import cabling, hardware
from bob.discovery.decide import decide
from bob.discovery.targets import Target
from bob.firewall.policy import Policy
from bob.firewall.ruleset import SHARED_UPLINK, guest_rules
from bob.provision import host_report
from inventory.model import VmNetwork
from sidecars.compute import conntrack, rollback, uplink
from sidecars.compute.units import Host

pytestmark = [pytest.mark.full, pytest.mark.alone, pytest.mark.timeout(3600)]
HOST, STORAGE = "10.10.0.11", "10.11.0.11"
SHARED = Host("n1", HOST, "", kvm=True, datapath="system")
# eno2 is on a trunk, eno3 on an access port of mgmt, and eno4 on another network.
SITE = f"""
modprobe -a bonding 8021q veth bridge openvswitch; systemctl start openvswitch-switch
ip netns add switch; s() {{ ip -n switch "$@"; }}; vlan() {{ bridge -n switch vlan add "$@"; }}
s link add sw up type bridge vlan_filtering 1
for at in "" "-n switch"; do
  ip $at link add bond0 type bond mode 802.3ad lacp_rate fast miimon 100
done
for leg in ens1 ens2; do
  ip link add $leg type veth peer name $leg netns switch
  ip link set $leg master bond0; s link set $leg master bond0
done
s link set bond0 master sw up; ip link set bond0 up
for nic in eno2 eno3 eno4; do
  ip link add $nic type veth peer name $nic netns switch; s link set $nic master sw up
done
for id in 10 11 20; do
  vlan dev bond0 vid $id; vlan dev eno2 vid $id; vlan dev sw vid $id self
  s link add link sw name sw.$id up type vlan id $id; s address add 10.$id.0.1/24 dev sw.$id
done
vlan dev eno3 vid 10 pvid untagged
for id in 10 11; do
  ip link add link bond0 name bond0.$id up type vlan id $id
  ip address add 10.$id.0.11/24 dev bond0.$id
done
cat >/root/serve.sh <<'END'
#!/bin/sh
head -c 300000 /dev/zero
END
chmod +x /root/serve.sh
serve() {{ systemd-run -q $1 busybox nc -ll -p 80 -e /root/serve.sh; }}
for id in 10 20; do
  ip netns add vm$id; ip link add phy-$id up type veth peer name eth0 netns vm$id
  ip -n vm$id link set eth0 address fa:b0:b0:00:00:$id up
  ip -n vm$id address add 10.$id.0.50/24 dev eth0; serve "ip netns exec vm$id"
done
serve ""; serve "ip netns exec switch"
ovs-vsctl add-br br-ex -- add-port br-ex phy-10 -- add-port br-ex phy-20 tag=20
mkdir -p {rollback.AGENT.parent}
echo '{json.dumps({"bind_addr": HOST, "retry_join": [HOST, "10.10.0.1"]})}' >{rollback.AGENT}
ping -c 1 -w 60 10.10.0.1
"""
# Between all that share a VLAN, both ways.
PATHS = [
    ("switch", "10.10.0.50"), ("vm10", "10.10.0.1"), ("switch", "10.20.0.50"),
    ("vm20", "10.20.0.1"), ("", "10.10.0.50"), ("vm10", HOST), ("switch", HOST),
    ("switch", STORAGE),
]  # fmt: skip


@pytest.fixture(scope="module")
def site(server):
    server.run("sh -es", SITE)
    return server


def wire(site, host, *more):
    return site.attempt(f"python3 -IS /root/wire.py {host.wire} {' '.join(more)}")


def broken(site):
    """The paths on which ARP or a large TCP transfer fails."""
    script = "".join(
        f"{(prefix := f'ip netns exec {space}' if space else '')} ip neigh flush all; "
        f"{prefix} timeout 20 busybox nc {to} 80 </dev/null | wc -c\n"
        for space, to in PATHS
    )
    sizes = site.run("sh -s", script).split()
    return [path for path, size in zip(PATHS, sizes, strict=True) if size != "300000"]


def test_discovery_finds_the_layout_and_proves_where_spare_nics_lead(site):
    found = hardware.parse("n1", site.run("sh -s", hardware.SCRIPT) + "\n")
    address = IPv4Address(HOST)

    def reach(vms):
        probed = cabling.with_answer(found, site.run("sh -s", cabling.script(found, address, vms)))
        return probed, {nic.name: nic.reaches for nic in cabling.spare(probed)}

    probed, reaches = reach(None)
    assert reaches == {"eno2": "tagged", "eno3": "untagged", "eno4": ""}
    on_vlan = reach(VmNetwork(vlan=20, subnet="10.20.0.0/24"))[1]
    assert on_vlan == {"eno2": "gateway", "eno3": "", "eno4": ""}
    assert site.run("cat /sys/class/net/eno[234]/operstate").split() == ["down"] * 3
    (place,) = decide([(Target("n1", address), probed)]).places
    assert (place.vm_nic, STORAGE in map(str, place.addresses.values())) == ("", True)  # slower
    report = host_report.parse("n1", site.run("sh -s", host_report.SCRIPT), 0, 0)
    assert report.vlans == {"bond0.10": 10, "bond0.11": 11}


def test_vms_share_the_bond_on_mgmt_and_on_their_own_vlan(site):
    assert (ended := wire(site, SHARED)).returncode == 0, ended.stderr
    policy = Policy(True, {"n1": (HOST, STORAGE)}, (), (), (), (), 22)
    site.run("nft -f -", guest_rules(policy, SHARED_UPLINK))
    assert broken(site) == []
    links = json.loads(site.run("ip -details -json address"))
    published = uplink.with_vlans(SHARED, links)
    assert (published.trunk, published.vlans) == (True, (10, 11))
    site.run("ip -n switch link set ens1 down; sleep 2")
    assert broken(site) == []


def test_udev_keeps_the_wire_s_settings_and_a_new_vlan_is_drift(site):
    site.run("udevadm trigger --action=add --subsystem-match=net --settle")
    assert site.run("cat /proc/sys/net/ipv4/conf/bond0/rp_filter") == "2"  # Debian's default
    assert wire(site, SHARED, "--check").stderr == ""
    site.run("ip link add link bond0 name bond0.12 type vlan id 12")
    assert "bond0 has lost a tc filter" in wire(site, SHARED, "--check").stderr
    site.run("ip link del bond0.12")


def test_one_network_cannot_fill_the_connection_table(site):
    assert int(site.run("cat /proc/sys/net/netfilter/nf_conntrack_max")) == conntrack.FEWEST
    assert f"default limit={conntrack.FEWEST // 4}" in site.run("ovs-appctl dpctl/ct-get-limits")


def test_the_wiring_follows_a_vm_nic_on_a_trunk(site):
    own = Host("n1", HOST, "eno2", kvm=True, datapath="system", lan_vlan=10)
    assert (ended := wire(site, own)).returncode == 0, ended.stderr
    assert (broken(site), wire(site, own, "--check").stderr) == ([], "")
    assert "clsact" not in site.run("tc qdisc show dev bond0; tc qdisc show dev bond0.10")


def test_a_wiring_that_cuts_the_host_off_is_rolled_back(site):
    wrong = Host("n1", HOST, "bond0.10", kvm=True, datapath="system")
    assert rollback.LOST in wire(site, wrong).stderr
    site.run("ip neigh flush all; ip -n switch neigh flush all; ping -c 1 -w 20 10.10.0.1")
    assert wire(site, SHARED).returncode == 0
    assert (broken(site), wire(site, SHARED, "--check").stderr) == ([], "")


def test_a_server_offers_its_time_to_mgmt_alone(site):
    site.run("systemctl start chrony")
    code = "from bob.agent import clock; clock.Chrony(clock.Machine()).reconcile()"
    site.python(f"{code}\n{code}")
    assert "10.10.0.1" in site.run("chronyc -n sources")
    ask = (
        "ip netns exec switch chronyd -Q -t {} 'pidfile /run/chrony/q.pid' 'server {} iburst' 2>&1"
    )
    assert "System clock wrong by" in site.attempt(ask.format(240, HOST)).stdout
    assert "denied" in site.run("chronyc accheck 10.11.0.1")
