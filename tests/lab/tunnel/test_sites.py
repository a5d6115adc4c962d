"""Two small clusters behind NAT on their manager's page, in Chromium."""

import json
import subprocess

import pytest

from tests.contract import certificates
from tests.lab import console, day_two
from tests.lab.clouds import Cloud
from tests.lab.harness import LONG, Lab, await_true
from tests.lab.tunnel.behind_nat import BOB, plug, route, with_bob
from tests.web import CSS, browsing

pytestmark = [pytest.mark.full, pytest.mark.timeout(6 * LONG)]
DOMAIN = "manager.test"


def feed(manager, command, text):
    argv = manager.sandbox.ssh_command("n1", ["sh", "-c", command])
    subprocess.run(argv, input=text, text=True, check=True, timeout=LONG)


def sites(manager):
    found = manager.on("n1", f"{BOB} tunnel sites -o json", check=False) or '{"sites": []}'
    return {each["name"]: each for each in json.loads(found)["sites"]}


def test_one_site_is_cut_off_and_the_other_revokes_its_token(sandbox_factory, tmp_path):
    manager = Lab(sandbox_factory("manager", 1, with_bob(tmp_path / "layer")), tmp_path / "m")
    address, labs = manager.sandbox.node("n1").addresses["mgmt"], {}
    feed(manager, "cat >/root/tls.pem", certificates.bundle("public", f"*.{DOMAIN}"))
    manager.on("n1", f"{BOB} tunnel serve {address} --domain {DOMAIN} --certificate /root/tls.pem")
    for number, name in enumerate(("east", "west")):
        lab = labs[name] = Lab(sandbox_factory(name, 1), tmp_path / name)
        plug(lab, manager, number)
        route(lab, manager)
        day_two.init_one_host(Cloud(lab), tmp_path / f"{name}.yaml")
        lab.bob("tunnel", "join", manager.on("n1", f"{BOB} tunnel invite {name}").strip(), "--yes")
        feed(manager, f"{BOB} tunnel token {name}", lab.bob("tunnel", "share").stdout)

    rules = f"--host-resolver-rules=MAP *.{DOMAIN} {address}", "--no-proxy-server"
    with browsing(tmp_path / "profile", [f"https://{address}:443"], *rules) as browser:
        await_true(lambda: len(sites(manager)) == 2, what="the page", deadline=LONG)
        browser.open(page := f"https://sites.{DOMAIN}/")
        browser.tells("To log in")
        browser.open(manager.on("n1", f"{BOB} tunnel ui").strip())
        browser.tells("2 ok.")
        assert sites(manager)["west"]["versions"][0].startswith("Bob ")

        cut = ["ip", "-n", manager.sandbox.layout.netns, "link", "set", "lan1"]
        subprocess.run([*cut, "nomaster"], check=True)
        browser.tells("1 stale, 1 ok.")
        assert browser.visible(CSS, "tr.stale").text.split()[:4] == [
            "west",
            "stale",
            "Last",
            "read",
        ]
        browser.inspect("sites")

        browser.press("east")
        browser.visible(CSS, "#login [name=password]")
        door = f"https://east-console.{DOMAIN}"
        browser.log_in(f"{door}/login#{console.find(labs['east'])['code']}")
        browser.go("services")
        browser.shows("haproxy", "tunnel")
        browser.go("audit")
        browser.tells(f"Log in from {manager.sandbox.layout.machine_address}")

        subprocess.run([*cut, "master", "mgmt"], check=True)
        labs["east"].bob("tunnel", "unshare")
        browser.open(page)
        browser.tells("it rejects the token")
        assert browser.visible(CSS, "tr.ok").text.startswith("west")
        browser.open(f"{door}/overview")
        browser.tells("There is no such service.")
        assert browser.script_errors() == []
