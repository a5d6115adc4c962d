"""VXLAN between two hosts on the kernel's Open vSwitch, wired as Neutron's agent would do it."""

import socket
from contextlib import ExitStack

import pytest

from sidecars.compute.units import Host
from tests.lab.kernel.host import SERVER, KernelHost, system
from tests.scripts import install

pytestmark = [pytest.mark.full, pytest.mark.alone, pytest.mark.timeout(3600)]
HOSTS = [
    Host(f"n{n}", f"10.10.0.{n}", "", kvm=True, datapath="system", tenant=f"10.12.0.{n}")
    for n in (1, 2)
]
SETUP = """
modprobe -a 8021q openvswitch; systemctl start openvswitch-switch; ip link set eth1 up
for id in 10 12; do
  ip link add link eth1 name eth1.$id up type vlan id $id
  ip address add 10.$id.0.{n}/24 dev eth1.$id
done
python3 -IS /root/wire.py {wire}
ip netns add vm; ip link add vm up mtu 1450 type veth peer name eth0 mtu 1450 netns vm
ip -n vm link set eth0 up; ip -n vm address add 192.168.5.{n}/24 dev eth0
ovs-vsctl add-br br-tun -- add-port br-tun vm
printf '#!/bin/sh\nhead -c {size} /dev/zero' >/root/serve.sh; chmod +x /root/serve.sh
systemd-run -q ip netns exec vm busybox nc -ll -p 80 -e /root/serve.sh
"""
TUNNEL = (
    "ovs-vsctl --may-exist add-port br-tun vxlan -- set interface vxlan type=vxlan "
    "options:df_default=true options:key=7 options:local_ip={} options:remote_ip={}"
)
SIZE = 5_000_000


@pytest.fixture(scope="module")
def pair(tmp_path_factory):
    with socket.create_server(("127.0.0.1", 0)) as free:
        cable = "{}:{}".format(*free.getsockname())
    with ExitStack() as running:
        made = []
        for n, end in enumerate(("listen", "connect"), 1):
            made.append(host := KernelHost(tmp_path_factory.mktemp(end), system(server=SERVER)))
            running.callback(host.power_off)
            nic = f"virtio-net-pci,netdev=cable,romfile=,mac=02:00:00:00:00:0{n}"
            host.boot("-netdev", f"socket,id=cable,{end}={cable}", "-device", nic)
            host.send(install("sidecars.compute.wire", host.directory / "wire"), "/root/wire.py")
            host.run("sh -es", SETUP.format(n=n, wire=HOSTS[n - 1].wire, size=SIZE))
        yield made


@pytest.mark.parametrize(
    "ends",
    [[each.vxlan_address for each in HOSTS], [each.tunnel.ip for each in HOSTS]],
    ids=["tenant network", "mgmt alone"],
)
def test_guests_exchange_bulk_tcp(pair, ends):
    pair[0].run(TUNNEL.format(*ends))
    pair[1].run(TUNNEL.format(*reversed(ends)))
    for host, peer in zip(pair, ("192.168.5.2", "192.168.5.1"), strict=True):
        received = host.run(f"ip netns exec vm timeout 120 busybox nc {peer} 80 </dev/null | wc -c")
        assert int(received) == SIZE
        assert "vxlan_sys_4789" in host.run("ovs-appctl dpctl/show system@ovs-system")
