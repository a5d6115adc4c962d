"""The network services on Debian 13, with WireGuard, ESP and Open vSwitch in the kernel."""

import json
import subprocess
from pathlib import Path

import pytest

from bob.project_services.netns.decide import assignments
from sidecars.netns.records import Group, Placement, Replica, Subnet
from sidecars.octavia.decide import configuration
from tests.balancers import tree
from tests.lab.harness import LONG, await_true
from tests.lab.kernel.host import PACKAGES, KernelHost, system
from tests.unit.sidecars.test_swanctl import LINK

pytestmark = [pytest.mark.full, pytest.mark.alone, pytest.mark.timeout(3600)]
NETWORK = (
    "openvswitch-switch", "keepalived", "wireguard-tools", "nftables", "iptables", "busybox",
    "charon-systemd", "strongswan-swanctl", "libstrongswan-standard-plugins", "haproxy",
)  # fmt: skip
FUNCTIONS = """
new() { for each; do ip netns add $each; ip -n $each link set lo up; done; }
up() { ip -n $1 link set $2 up; ip -n $1 address add $3/24 dev $2; }
cable() { ip -n $1 link add $2 type veth peer $5 netns $4; up $1 $2 $3; up $4 $5 $6; }
serve() { systemd-run -q ip netns exec $1 busybox httpd -f -h /srv; }
"""
SWITCH = """
systemctl start openvswitch-switch; ovs-vsctl add-br br-int; new vm laptop
for each in vm laptop; do
  ip link add $each up type veth peer eth0 netns $each; ovs-vsctl add-port br-int $each
done
up vm eth0 10.5.0.10; up laptop eth0 10.5.0.20; serve vm
"""
# Stands in for the daemon's loop, and for Neutron's agent, which connects the port.
REPLICA = """
import sys
from sidecars.netns import instance, namespace, records, units
from sidecars.runtime.process import run
from sidecars.runtime.waiting import becomes_true
wanted = records.Assignment.parse(sys.stdin.read())
namespace.HOME.mkdir(exist_ok=True)
place = namespace.Namespace.of(wanted.replica.port)
made = instance.Instance(place, units.Limits(1, 256, 100))
made.cycle(wanted)
assert made.state.error == instance.UNWIRED, made.state
run("ovs-vsctl", "clear", "port", place.name, "tag")
run("ovs-ofctl", "add-flow", "br-int", f"table=71,in_port={place.name},actions=normal")
assert becomes_true(lambda: made.cycle(wanted) or made.state.role, 60, 1), made.state
assert not made.state.error, made.state
"""
LAPTOP = """
ip link add wg0 up type wireguard; ip address add 198.18.0.2 dev wg0; ip route add 10.5.0.10 dev wg0
wg set wg0 private-key /root/laptop peer {} endpoint 10.5.0.9:51820 allowed-ips 10.5.0.10/32
"""
SITES = """
new qrouter-1 qrouter-2 vm1 vm2; cable qrouter-1 qg-1 192.0.2.1 qrouter-2 qg-2 192.0.2.2
for n in 1 2; do
  cable qrouter-$n qr-$n 10.$n.0.1 vm$n eth0 10.$n.0.10; serve vm$n
  ip -n vm$n route add default via 10.$n.0.1
  ip -n qrouter-$n route add default via 192.0.2.$((3-n))
  ip netns exec qrouter-$n sysctl -qw net.ipv4.ip_forward=1
  ip netns exec qrouter-$n iptables -t nat -A POSTROUTING -o qg-$n -j MASQUERADE
done
"""
ROUTER = """
import json, sys
from sidecars.compute import charon
from sidecars.runtime.process import run
name, link = json.load(sys.stdin)
charon.HOME.mkdir(exist_ok=True)
for table, chain, rule in charon.firewall_rules([link]):
    run(*f"ip netns exec qrouter-{name} iptables -t {table} -I {chain} {rule}".split())
charon.Charon(name).reconcile([link])
"""
SIZE = 300_000


@pytest.fixture(scope="module")
def host(tmp_path_factory):
    made = KernelHost(tmp_path_factory.mktemp("host"), system(kernel=PACKAGES, network=NETWORK))
    try:
        made.boot(kernel="apparmor=0")  # on a node, strongSwan runs in an image, without a profile
        archive = made.directory / "sidecars.tar"
        subprocess.run(
            ["tar", "cf", archive, "sidecars"], cwd=Path(__file__).parents[3], check=True
        )
        made.send(archive, archive.name)
        made.run(f"tar xf {archive.name}; yes | head -c {SIZE} >/srv/index.html")
        made.run("sh -es", FUNCTIONS + SWITCH)
        yield made
    finally:
        made.power_off()


def python(host, script, text):
    host.run("cat >script.py", script)
    host.run("python3 script.py >log 2>&1 || ! cat log >&2", text)


def fetches(host, client, address):
    command = f"ip netns exec {client} timeout 10 busybox wget -qO- http://{address}/ | wc -c"
    return int(host.run(command)) == SIZE


def start(host, kind, vip, config, numbers):
    replicas = tuple(Replica(n, n, f"02:00:00:00:00:0{n}", f"10.5.0.{n}") for n in numbers)
    placement = Placement(kind, Subnet("n", "10.5.0.0/24", 1500, True, {}), replicas)
    group = Group(kind, kind, "p", "s", vip, "password", config)
    for each in assignments(group, placement, []).values():
        python(host, REPLICA, each.dump().decode())


def test_a_load_balancer_is_limited_and_fails_over(host):
    rows = tree(member={"ip_address": "10.5.0.10", "protocol_port": 80}, health_monitor={})
    start(host, "lb", "10.5.0.8", configuration(rows, ()) | {"certificates": {}}, "34")
    limited = host.run("systemctl show -P Slice bob-bns3-haproxy")
    hog = host.attempt(
        f"systemd-run --wait --slice {limited} dd if=/dev/zero bs=400M count=1 of=/dev/null"
    )
    assert "oom-kill" in hog.stderr
    assert host.run(f"cat /sys/fs/cgroup/*/{limited}/cpu.max") == "100000 100000"
    for name in ("bns3", "bns4"):
        await_true(lambda: fetches(host, "laptop", "10.5.0.8"), what=name, deadline=LONG)
        host.run(f"systemctl stop bob-{name}-haproxy")
    assert not fetches(host, "laptop", "10.5.0.8")


def test_a_wireguard_gateway_fails_over(host):
    gateway, laptop = (host.run(f"wg genkey | tee {e} | wg pubkey") for e in ("gateway", "laptop"))
    config = {"key": host.run("cat gateway"), "peers": {laptop: "198.18.0.2"}}
    start(host, "wg", "10.5.0.9", config, "12")
    host.run("ip netns exec laptop sh -es", LAPTOP.format(gateway))
    for name in ("bns1", "bns2"):
        await_true(lambda: fetches(host, "laptop", "10.5.0.10"), what=name, deadline=LONG)
        assert name in host.run(f"ip -n {name} link show type wireguard")
        host.run(f"ip link set {name} down")
    assert not fetches(host, "laptop", "10.5.0.10")


def test_ipsec_passes_nat_and_sends_nothing_unencrypted(host):
    host.run("sh -es", FUNCTIONS + SITES)
    assert fetches(host, "vm1", "10.2.0.10"), "there is a path outside the tunnel"
    for own, peer in ("12", "21"):
        link = LINK | dict.fromkeys(("peer_id", "peer_address"), f"192.0.2.{peer}")
        link |= {"local_cidrs": [f"10.{own}.0.0/24"], "peer_cidrs": [f"10.{peer}.0.0/24"]}
        link |= {"external_ip": f"192.0.2.{own}", "local_ip_vers": 4}
        python(host, ROUTER, json.dumps([own, link]))
    await_true(lambda: fetches(host, "vm1", "10.2.0.10"), what="the tunnel", deadline=LONG)
    assert fetches(host, "vm2", "10.1.0.10")
    assert "proto esp" in host.run("ip -n qrouter-1 xfrm state")
    python(host, "from sidecars.compute.charon import *; [Charon(n).stop() for n in '12']", "")
    assert not fetches(host, "vm1", "10.2.0.10")
