"""Forwarded ports, the firewall, limits and VPNs, with `bob network trace` checked against them."""

import re
import time
from contextlib import ExitStack

from tests.lab.company import eventually
from tests.lab.everyday import shown
from tests.lab.monitored import receiving
from tests.lab.network.outside import HOST_BEHIND
from tests.lab.network.project import MARKS, SECRET, SERVE, doctor, router_host

pytestmark = MARKS


def test_forwarded_ports_and_the_firewall(shop, office, laptop):
    shared, url = shop.vms["web2"]["address"], f"http://{shop.vms['web2']['address']}:8080/"

    def check(machine, stopped_by=""):
        machine.await_page(url, works=not stopped_by)
        words = "network", "trace", machine.address, "web2", "--port=80"
        assert (stopped_by or "It passes") in shop.bob(*words, code=bool(stopped_by))

    assert "-oPort=2201" in shop.vms["web2"]["ssh"]
    check(office, "that port is not forwarded")
    with ExitStack() as undo:
        shop.bob("vm", "forward", "web2", "8080:80")
        undo.callback(shop.bob, "vm", "unforward", "web2", "80")
        check(office)
        assert "--release" in shop.bob("vm", "forward", "web1", "80", code=2)
        assert "8080/tcp is in use" in shop.bob(
            "vm", "forward", "web1", "8080:80", "--release", code=2
        )
        assert shop.ssh("web1", f"wget -qO- {url}") == "web2"

        undo.callback(shop.bob, "firewall", "clear", "--yes")
        rule = shop.asked("firewall", "add", "allow", "80", "--from", office.address)[
            "firewall_rules"
        ][0]
        check(laptop)
        print(shop.bob("firewall", "default", "deny", "--yes"))
        check(laptop, "rule default, deny any")
        check(office)
        shop.bob("firewall", "rm", rule["id"])
        check(office, "rule default, deny any")
        shop.bob("firewall", "clear", "--yes")
        check(laptop)
        shop.bob("vm", "close", "web2", "80")
        check(laptop, "bob vm open web2 80/tcp")

    shop.launch("web3")
    (ssh,) = shop.asked("vm", "forward", "web3", "--release")["forwards"]
    assert (ssh["address"], ssh["outside"]) == (shared, 2202)
    eventually(lambda: office.run("ssh-keyscan", "-p2202", shared, check=False), "SSH")
    assert shop.ssh("web3", "cat /w/health") == "web3"
    shop.bob("vm", "rm", "web3", "--yes")


def test_ipsec_to_a_stock_strongswan(cloud, shop, office):
    web, router = f"http://{shop.vms['web1']['inside']}/", shop.router
    words = "vpn", "connect", "bad", f"--peer={office.address}", "--subnets=172.30.1.0/24"
    assert "a subnet of the project" in shop.bob(*words, text=SECRET, code=2)
    office.serve(8001)
    shop.bob("vm", "open", "web1", "80", "--from", HOST_BEHIND)
    with receiving(cloud) as (hook, _), ExitStack() as undo:
        peer = shop.connect(office)
        undo.callback(shop.bob, "vpn", "disconnect", "office", "--yes")
        assert office.await_page(web) == "web1"
        assert (
            shop.ssh("web1", f"wget -qO- http://{HOST_BEHIND}:8001/") == shop.vms["web1"]["inside"]
        )
        shop.ssh("web1", "yes | head -c 200000 >/w/large")
        assert len(office.get(f"{web}large")) == 199999
        eventually(lambda: shop.asked("vpn", "ls")["sites"][0]["state"] == "up", "its state")
        assert "It passes" in shop.bob("network", "trace", HOST_BEHIND, "web1", "--port=80")
        cloud.lab.on(router_host(cloud, router), f"kill -9 $(cat /run/bob-ipsec/{router}/pid)")
        office.await_page(web)
        peer.terminate()
        eventually(lambda: "VPN 'office': the tunnel" in doctor(cloud), "a finding")
        eventually(lambda: any("VPN 'office'" in str(each.body) for each in hook.calls), "an alert")
    assert not list(cloud.openstack().network.vpn_services(project_id=shop.id))


def test_wireguard_ends_with_its_user(cloud, shop, laptop, office, tmp_path):
    web = f"http://{shop.vms['web2']['inside']}/"
    for user, machine in (("leaver", laptop), ("mover", office)):
        file = tmp_path / f"{user}.conf"
        shop.bob("vpn", "config", "laptop", "--file", file, login=shop.add_user(user))
        assert file.stat().st_mode & 0o777 == 0o600
        machine.wireguard(file)
        assert machine.await_page(web) == "web2"
    assert re.search("laptop +shop +leaver", cloud.bob("vpn", "ls"))
    assert shop.asked("vpn", "ls")["devices"] == []
    cloud.bob("user", "rm", "leaver", "--yes")
    laptop.await_page(web, works=False)
    assert office.get(web) == "web2"
    cloud.bob("role", "rm", "member", "--user=mover", "--project=shop")
    office.await_page(web, works=False)


def test_limits(cloud, shop, office):
    def megabits():
        began = time.monotonic()
        size = len(office.get(f"http://{shop.vms['web1']['address']}/large", "-m60"))
        assert size == 1999999
        return 8e-6 * size / (time.monotonic() - began)

    shop.bob("vm", "open", "web1", "80", "--from", office.address)
    shop.ssh("web1", "yes | head -c 2000000 >/w/large")
    office.await_page(f"http://{shop.vms['web1']['address']}/")
    assert "only the operator" in shop.bob("vm", "limit", "web1", "--bandwidth=0", code=2)
    assert cloud.asked("vm", "limit", "web1", "--bandwidth=2")["bandwidth"] == 2
    eventually(lambda: megabits() < 2.5, "the limit")
    print(f"{megabits():.1f} Mbit/s under a limit of 2")
    shop.bob("vm", "disk", "add", "web1", "1GB")
    cloud.bob("vm", "limit", "web1", "--bandwidth=0", "--iops=20", "--yes")
    eventually(lambda: office.run("ssh-keyscan", shop.vms["web1"]["address"], check=False), "SSH")
    shop.ssh("web1", SERVE.format("web1") + "; yes | head -c 2000000 >/w/large")
    eventually(lambda: megabits() > 4, "no limit")
    vm = shown(cloud, "web1")
    assert cloud.lab.on(vm["host"], f"virsh dumpxml {vm['id']}").count("<total_iops_sec>20<") >= 2
    read = "time dd if=/dev/vdb of=/dev/null bs=4k count=100 iflag=direct 2>&1"
    assert int(re.search(r"real\s+0m (\d+)", shop.ssh("web1", read))[1]) >= 4
