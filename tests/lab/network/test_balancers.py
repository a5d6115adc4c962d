"""`bob lb` as a member uses it, its limits, and how a load balancer heals."""

import re
from contextlib import ExitStack

import pytest
from openstack.exceptions import BadRequestException

from sidecars.netns.records import GROUPS, PLACEMENTS
from tests.certificates import self_signed
from tests.lab import tiny_guest
from tests.lab.company import eventually
from tests.lab.end_state import consul
from tests.lab.everyday import TINY, removing_new_vms, tiny
from tests.lab.network.project import MARKS, doctor, pair

pytestmark = MARKS


def members(balancer, port=0):
    return {
        each["name"]: each["state"] for each in balancer["ports"][port]["routes"][-1]["members"]
    }


def test_http_with_checks_routes_and_tls(cloud, shop, office, tmp_path):
    def answers(url, *options):
        return {office.get(url, *options) for _ in range(4)}

    with shop.balancer("web", "--port=80", "--to=web1,web2", "--check=/health") as made:
        url = f"http://{made['address']}/"
        eventually(lambda: answers(url) == {"web1", "web2"}, "both members")
        shop.ssh("web1", "rm /w/health")
        eventually(lambda: members(shop.lb("show", "web"))["web1"] == "down", "a failed check")
        shop.lb("route", "web", "--path=/api/", "--to=web1")
        assert (answers(url), answers(f"{url}api/x")) == ({"web2"}, {"web1"})
        shop.lb("route", "web", "--host=*.example.org", "--to=web2")
        assert answers(f"{url}api/x", "-HHost: a.EXAMPLE.org:80") == {"web2"}
        shop.lb("unroute", "web", "/api/")
        assert answers(f"{url}api/x") == {"web2"}
        shop.ssh("web1", "touch /w/health")

        for number, words in enumerate((("add", "web", "--to=web1"), ("set", "web"))):
            (file := tmp_path / f"{number}.pem").write_text("".join(self_signed()))
            shop.lb(*words, "--port=443", "--certificate", file)
            trust = "--cacert", file, "--resolve", f"shop.example.org:443:{made['address']}"
            assert office.get("https://shop.example.org/", *trust) == "web1"
        shop.lb("set", "web", "--port=80", "--algorithm=source", f"--from={office.address}")
        assert answers(url) in ({"web1"}, {"web2"})
        stranger = cloud.lab.sandbox.layout.machine_address
        assert "admits only" in shop.bob("network", "trace", stranger, "web", "--port=80", code=1)
        assert "It passes" in shop.bob("network", "trace", "web", "web2", "--port=80")
        assert shop.lb("show", "web")["ports"][0]["statistics"]["total_connections"] >= 20
        print(shop.bob("lb", "show", "web"), cloud.bob("lb", "ls"))
    api = cloud.openstack()
    assert not [each for each in api.network.ports() if made["id"] in each.device_id]
    assert not api.network.find_ip(made["address"])


def test_bad_input_leaves_nothing_and_hosts_are_out_of_reach(cloud, shop, key, tmp_path):
    api, host = cloud.openstack(), cloud.lab.sandbox.nodes[0].addresses["mgmt"]
    (file := tmp_path / "old.pem").write_text("".join(self_signed(days=-1)))
    with removing_new_vms(cloud), shop.balancer("db", "--port=22", "--to=web1") as made:
        (other,) = tiny(cloud, key, "other")
        before = {each.id for each in api.network.ports(project_id=shop.id)}
        for words, reason in (
            ("new --port=80 --to=other", "no VM 'other'"),
            (f"new --port=80 --to={other['address']}", "belongs to another project"),
            (f"new --port=8500 --to={host}", "belongs to a host"),
            (f"db --port=443 --to={cloud.shared}", "belongs to a host"),
            ("db --port=22 --to=web2", "port 22 of db is in use"),
            (f"new --port=443 --to=web1 --certificate={file}", "is valid only from"),
        ):
            assert reason in shop.bob("lb", "add", *words.split(), code=2)
        with pytest.raises(BadRequestException, match="outside the address range"):
            lan = api.network.find_network("lan").id
            api.load_balancer.create_load_balancer(
                vip_network_id=lan, vip_address=host, project_id=shop.id
            )
        cloud.bob("network", "quota", "--project=shop", "--balancers=1")
        assert "bob network quota" in shop.bob("lb", "add", "new", "--port=80", "--to=web1", code=2)
        cloud.bob("network", "quota", "--project=shop", "--balancers=5")
        assert {each.id for each in api.network.ports(project_id=shop.id)} == before
        assert len(list(api.load_balancer.pools(project_id=shop.id))) == 1
        assert "use lb" in cloud.lab.bob("undeploy", "lb", "--yes", code=3).stderr

        (node, namespace), _ = pair(cloud, f"lb-{made['id']}")
        for address, works in (
            (shop.vms["web1"]["inside"], True),
            (host, False),
            (cloud.shared, False),
        ):
            script = f"ip netns exec {namespace} timeout 9 bash -c 'head -1 </dev/tcp/{address}/22'"
            assert ("SSH" in cloud.lab.on(node, script, check=False)) == works
        unit = f"bob-{namespace}-haproxy"
        limits = cloud.lab.on(node, f"systemctl show $(systemctl show -P Slice {unit})")
        assert {"CPUQuotaPerSecUSec=1s", f"MemoryMax={2**30}"} <= {*limits.split()}
        assert (
            cloud.lab.on(node, f"ps -o user= --ppid $(systemctl show -P MainPID {unit})").strip()
            == "nobody"
        )


def test_it_follows_an_environment_and_ends_with_it(cloud, key):
    def shown():
        return [*members(cloud.asked("lb", "show", "front")["balancers"][0])]

    tiny_guest.image(cloud.openstack())
    with ExitStack() as undo:
        cloud.bob("env", "add", "test", "--count=1", "--key", key, *TINY)
        undo.callback(cloud.bob, "env", "rm", "test", "--yes")
        cloud.bob("lb", "add", "front", "--port=80", "--env=test")
        assert shown() == ["test-1"]
        for count, names in ((2, ["test-1", "test-2"]), (0, [])):
            cloud.bob("env", "scale", "test", str(count), "--yes")
            assert shown() == names
    assert "front" not in cloud.bob("lb", "ls")


def test_changes_drop_no_request_and_its_parts_heal(cloud, depot, office):
    first, second = office.serve(8001, 8002)
    with depot.balancer("fast", "--port=80", f"--to={first}") as made:
        url, group = f"http://{made['address']}/", f"lb-{made['id']}"
        office.await_page(url)
        with office.loading(made["address"]) as load:
            for to in (f"{first},{second}", second, first, f"{first},{office.address}:8003"):
                depot.lb("set", "fast", f"--to={to}")
        assert (load.requests > 100, load.errors) == (True, 0), load

        for program, signal in (("haproxy", "KILL"), ("haproxy", "STOP"), ("vrrp", "STOP")):
            (node, namespace), _ = pair(cloud, group)
            pid = f"systemctl show -P MainPID bob-{namespace}-{program}"
            old = cloud.lab.on(node, f"{pid}; systemctl kill -s {signal} bob-{namespace}-{program}")
            eventually(
                lambda n=node, p=pid, o=old: int(cloud.lab.on(n, p)) not in (0, int(o)), program
            )
            office.await_page(url)

        # As after the restore of a Consul snapshot that predates it.
        kv, before = consul(cloud.lab).kv, {each for _, each in pair(cloud, group)}
        kv.delete(GROUPS + group)
        kv.delete(PLACEMENTS + group)
        assert before.isdisjoint(each for _, each in pair(cloud, group))
        office.await_page(url)
        neutron = cloud.openstack().network
        eventually(lambda: len([*neutron.ports(name=group)]) == 2, "no orphaned port")

        (master, _), (node, namespace) = pair(cloud, group)
        assert re.search(
            f"fast of depot.*fails over to {node}", str(cloud.asked("what-if", master))
        )
        cloud.lab.on(node, f"ip link set {namespace} down")
        eventually(lambda: "LOWER_UP" in cloud.lab.on(node, f"ip link show {namespace}"), "a link")
        for hook in ("input", "output"):
            chain = f"cut_{hook} {{ type filter hook {hook} priority 0; policy drop; }}"
            cloud.lab.on(node, f"ip netns exec {namespace} nft 'add chain ip bob {chain}'")
        eventually(lambda: "both hold its VIP" in doctor(cloud), "a finding")
        cloud.lab.on(node, f"ip link del {namespace}")
        pair(cloud, group)
        office.await_page(url)
