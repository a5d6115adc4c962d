"""The network page in a browser, and every action on it."""

import yaml

from bob.actions.registry import ACTIONS
from tests.certificates import self_signed
from tests.lab import console
from tests.lab.network.project import MARKS, SECRET
from tests.web import CSS, Script, browsing

pytestmark = MARKS
MODULES = "balancers", "routers", "vm_services"


def test_a_member_manages_the_network(cloud, shop, office, tmp_path):
    admin, own, vm = console.operator(cloud.lab), {"project": shop.id}, shop.vms["web2"]["id"]
    (login,) = yaml.safe_load((shop.directory / "shop-member.yaml").read_text())["clouds"].values()
    login = {"user": "shop-member", "password": login["auth"]["password"]}
    member, (chain, key) = Script(admin.url, admin.http.verify, **login), self_signed()
    with browsing(tmp_path / "profile", console.find(cloud.lab)["urls"]) as browser:
        browser.enter(admin.url, **login)
        browser.shows("web1")
        browser.go(f"networks/{shop.id}")
        browser.press("Add a load balancer")
        browser.inspect("add-lb")
        browser.submit("--to web1,web2", name="site", port="80", to="web1,web2")
        member.run("add-lb", **own, name="site", port=443, to="web1", certificate=chain, key=key)
        member.run("route-lb", **own, name="site", port=80, path="/api/", to="web2")
        admin.run("set-lb", **own, name="site", port=80, max_connections=100)
        member.run("vm-forward", vm=vm, ports="53/udp")
        member.run("add-firewall-rule", **own, verdict="deny", ports="25", out=True)
        member.run("set-firewall-default", **own, verdict="allow")
        site = {"peer": office.address, "subnets": "192.168.9.0/24", "secret": SECRET}
        member.run("connect-site", **own, name="branch", **site)
        assert (
            "PrivateKey" in member.act("add-device", **own, name="phone")["secrets"]["phone.conf"]
        )
        admin.run("set-network-quota", **own, tunnels=3)
        admin.run("vm-limit", vm=vm, bandwidth=0)
        browser.go(f"networks/{shop.id}")
        for name, text in (("source", "web1"), ("target", office.address), ("port", "25\n")):
            browser.fill(CSS, f"#ends [name={name}]", text)
        browser.shows("Stopped", "shop-net:", "web2:80", "branch", "phone", "3")
        browser.inspect("network")
    page = member.get(f"/networks/{shop.id}")
    assert office.get(f"https://{page['balancers'][0]['address']}/", "-k") == "web1"
    log = cloud.bob("audit", "-o", "csv")
    assert "--key FILE" in log
    assert "PRIVATE" not in log
    assert "a key }" not in log
    member.run("unroute-lb", **own, name="site", port=80, route="/api/")
    member.run("remove-lb", **own, name="site", port=443)
    member.run("remove-lb", **own, name="site")
    member.run("vm-unforward", vm=vm, ports="53/udp")
    member.run(
        "remove-firewall-rule",
        **own,
        rule=next(e["id"] for e in page["rules"] if e["action"] == "deny"),
    )
    member.run("clear-firewall", **own)
    member.run("disconnect-site", **own, name="branch")
    member.run("revoke-device", **own, name="phone")
    page = member.until(
        f"/networks/{shop.id}", lambda data, _: not (data["devices"] or data["sites"])
    )
    assert (page["balancers"], page["rules"]) == ([], [])
    offered = {name for name, kind in ACTIONS.items() if kind.__module__.endswith(MODULES)}
    assert offered <= member.performed | admin.performed
