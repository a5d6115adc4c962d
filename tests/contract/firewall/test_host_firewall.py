"""The host firewall in a real kernel. The test's thread is the host; others ask from next door."""

from __future__ import annotations

import os
import socket
import subprocess
from contextlib import ExitStack
from dataclasses import replace
from functools import wraps

from bob.firewall import host
from bob.firewall.host import HostFirewall, nft
from bob.firewall.policy import Policy, Ports
from tests.contract.clients.namespaces import in_own_network, ip

HOST, PEER, STRANGER, TRUSTED = (f"10.98.0.{number}" for number in (1, 2, 3, 4))
GOSSIP, VNC, CONSOLE, SITE, INSTANCE = 8301, 5900, 6080, 9999, 23456
POLICY = Policy(
    enabled=True,
    nodes={"n1": (HOST,), "n2": (PEER,)},
    networks=("10.98.0.0/24",),
    trusted=(f"{TRUSTED}/32",),
    closed=(Ports("tcp", GOSSIP, GOSSIP, "consul"), Ports("tcp", 5900, 6299, "compute")),
    public=(Ports("tcp", CONSOLE, CONSOLE, "haproxy"),),
    ssh_port=22,
)
ASK = """
import socket, sys
with socket.socket() as way:
    way.settimeout(20)
    way.bind((sys.argv[1], 0))
    sys.exit(way.connect_ex((sys.argv[2], int(sys.argv[3]))))
"""


class Site:
    def __init__(self, file, outside):
        self.file, self.outside, self.now = file, outside, 0.0
        self.firewall = self.start()

    def start(self):
        return HostFirewall("n1", self.file, self, lambda: self.now)

    def reaches(self, source, port):
        argv = ["ip", "netns", "exec", self.outside, "python3", "-ISc", ASK, source, HOST]
        code = subprocess.run([*argv, str(port)], check=False, timeout=60).returncode
        assert code in (0, 111)
        return code == 0

    def open_to(self, source):
        return {port for port in (GOSSIP, VNC, CONSOLE, SITE) if self.reaches(source, port)}

    def peers(self, admitted):
        return admitted(PEER) and self.reaches(PEER, GOSSIP)

    def ssh(self, port):
        return self.reaches(STRANGER, port)


def on_a_host(test):
    """Gives the test a `Site` in the place of `tmp_path`."""

    def scene(tmp_path, outside):
        ip("link", "add", "eth0", "type", "veth", "peer", "name", "eth0", "netns", outside)
        ip("address", "add", f"{HOST}/24", "dev", "eth0")
        ip("link", "set", "eth0", "up")
        for address in (PEER, STRANGER, TRUSTED):
            ip("-n", outside, "address", "add", f"{address}/24", "dev", "eth0")
        ip("-n", outside, "link", "set", "eth0", "up")
        with ExitStack() as listening:
            for port in (22, GOSSIP, VNC, CONSOLE, SITE, INSTANCE):
                listening.enter_context(socket.create_server((HOST, port)))
            test(Site(tmp_path / "firewall.json", outside))

    def run(tmp_path):
        outside = f"bob-firewall-{os.getpid()}"
        ip("netns", "add", outside)
        try:
            in_own_network(lambda: scene(tmp_path, outside))
        finally:
            ip("netns", "delete", outside)

    run = wraps(test)(run)
    del run.__wrapped__
    return run


@on_a_host
def test_internal_ports_are_for_nodes_and_trusted_addresses(site):
    site.firewall.follow(POLICY)
    assert site.firewall.fault == ""
    assert site.open_to(STRANGER) == {CONSOLE, SITE}
    assert site.open_to(PEER) == site.open_to(TRUSTED) == {GOSSIP, VNC, CONSOLE, SITE}


@on_a_host
def test_a_guests_mac_address_does_not_pass_with_a_nodes_address(site):
    site.firewall.follow(POLICY)
    ip("-n", site.outside, "link", "set", "eth0", "address", "fa:b0:b0:00:00:07")
    ip("neighbour", "flush", "all")
    assert site.open_to(PEER) == {CONSOLE, SITE}


@on_a_host
def test_the_sites_own_rules_stay_and_apply(site):
    rule = f"tcp dport {CONSOLE} reject with tcp reset"
    chain = f"chain input {{ type filter hook input priority 0; {rule}; }}"
    nft("-f", "-", text=f"table inet site {{\n{chain}\n}}\n")
    site.firewall.follow(POLICY)
    assert site.open_to(PEER) == {GOSSIP, VNC, SITE}
    site.firewall.follow(replace(POLICY, enabled=False))
    assert nft("list", "tables") == "table inet site\n"


@on_a_host
def test_rules_that_cut_off_the_peers_are_rolled_back(site):
    site.firewall.follow(POLICY)
    site.firewall.follow(replace(POLICY, nodes={"n1": (HOST,), "n2": (STRANGER,)}))
    assert "lost all its peers" in site.firewall.fault
    assert (site.reaches(PEER, GOSSIP), site.reaches(STRANGER, GOSSIP)) == (True, False)
    site.firewall.follow(POLICY)
    assert site.firewall.fault == ""


@on_a_host
def test_ssh_stays_open_inside_a_closed_range(site):
    site.firewall.follow(replace(POLICY, closed=(Ports("tcp", 1, 65535, "greedy"),)))
    assert (site.reaches(STRANGER, 22), site.reaches(STRANGER, SITE)) == (True, False)


@on_a_host
def test_the_rules_return_after_a_flush_and_after_a_reboot_without_consul(site):
    site.firewall.follow(POLICY)
    site.firewall.close({INSTANCE})
    for firewall in (site.firewall, site.start()):
        nft("flush", "ruleset")
        assert site.reaches(STRANGER, VNC)
        firewall.repair()
        assert not site.reaches(STRANGER, VNC)
        assert not site.reaches(STRANGER, INSTANCE)


@on_a_host
def test_the_port_of_an_instance_stays_closed_while_it_stops(site):
    site.firewall.follow(POLICY)
    site.firewall.close({INSTANCE})
    site.firewall.close(())
    assert not site.reaches(STRANGER, INSTANCE)
    site.now += host.LINGER_SECONDS + 1
    site.firewall.repair()
    assert site.reaches(STRANGER, INSTANCE)


@on_a_host
def test_a_host_that_missed_new_nodes_lets_them_reach_its_agents_alone(site):
    site.firewall.follow(POLICY)
    site.firewall.isolate(isolated=True)
    assert site.open_to(STRANGER) == {GOSSIP, CONSOLE, SITE}


@on_a_host
def test_a_vm_nic_below_the_nodes_address_cuts_nothing_off_even_after_a_reboot(site):
    ip("address", "flush", "dev", "eth0")
    ip("link", "add", "link", "eth0", "name", "mgmt", "up", "type", "macvlan")  # like a VLAN
    ip("address", "add", f"{HOST}/24", "dev", "mgmt")
    site.firewall.follow(replace(POLICY, vm_nics={"n1": "eth0"}))
    for firewall in (site.firewall, site.start()):
        firewall.repair()
        assert f"vm_nic eth0 carries the node's address {HOST} (on mgmt)" in firewall.fault
        assert (site.reaches(PEER, GOSSIP), site.reaches(STRANGER, GOSSIP)) == (True, False)


@on_a_host
def test_the_guest_filter_is_probed_and_rolled_back_too(site):
    ip("link", "add", "eth1", "type", "veth", "peer", "name", "other")
    site.firewall.follow(POLICY)
    site.peers = lambda _: "netdev" not in nft("list", "tables")
    site.firewall.follow(replace(POLICY, vm_nics={"n1": "eth1"}))
    assert "lost all its peers" in site.firewall.fault
    assert nft("list", "tables") == "table inet bob\n"
