"""Neither a guest nor a machine on the LAN gets anything without a login, or reads one."""

from __future__ import annotations

import base64
import json
import os
import re
import shlex
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

import pytest
import requests

from tests.lab import capture, vnc
from tests.lab.clouds import BUILD_SECONDS, Cloud, said
from tests.lab.end_state import nomad, secrets
from tests.lab.harness import LONG, await_true

pytestmark = [
    pytest.mark.services,
    pytest.mark.alone,
    pytest.mark.full,
    pytest.mark.usefixtures("network_services"),
    pytest.mark.timeout(2 * BUILD_SECONDS),
]

# What is asked at each port that wants a login over TLS.
LOGINS = {
    443: "/keystone/v3/users",
    4646: "/v1/jobs",
    7780: "/?usage",
    8006: "/api/v1/hosts",
    8501: "/v1/agent/self",
    8511: "/v1/agent/self",
    8521: "/v1/agent/self",
    8596: "/v2/",
}
ALLOWED = {
    ("tcp", 22): "the host's own SSH server",
    ("tcp", 8080): "with plain HTTP off it answers the health check alone",
    ("udp", 8592): "the echo tells that a host is up, and its time",
}
# Reads [[protocol, address, port, path]], and prints what each one does.
PROBE = """
import http.client, json, socket, ssl, sys
def probe(protocol, address, port, path):
    try:
        if protocol == "udp":
            socket.socket(type=socket.SOCK_DGRAM).sendto(b"probe", (address, port))
            return "sent"
        socket.create_connection((address, port), 20).close()
    except ConnectionRefusedError:
        return "refused"
    except OSError as error:
        return "no route" if error.errno in (101, 113) else repr(error)
    if not path:
        return "open"
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    try:
        connection = http.client.HTTPSConnection(address, port, timeout=60, context=context)
        connection.request("GET", path)
        return "login" if connection.getresponse().status in (401, 403) else "open"
    except ssl.SSLError as error:
        return "login" if "CERTIFICATE" in str(error) else "open"
print(json.dumps([probe(*each) for each in json.loads(sys.argv[1])]))
"""


class Listener(NamedTuple):
    node: str
    protocol: str
    address: str
    port: int
    process: str


@pytest.fixture(scope="module")
def guest(cloud: Cloud, key: str, wire: Path) -> Iterator[dict[str, Any]]:
    """A VM that is launched with plain HTTP off, while the switch is recorded."""
    cloud.bob("config", "set", "haproxy", "plain_http=false", "--yes")
    with capture.capturing(cloud.lab.sandbox.layout.netns, wire):
        machine = cloud.launch(key)
    yield machine
    cloud.bob("vm", "rm", machine["name"], "--yes")
    cloud.bob("config", "set", "haproxy", "plain_http=true", "--yes")


def listeners(cloud: Cloud) -> Iterator[Listener]:
    """Every listening socket that is not bound to the loopback, at each of its addresses."""
    for node in cloud.lab.sandbox.nodes:
        own = [*node.addresses.values(), *([cloud.shared] * (node.name in cloud.holders()))]
        for line in cloud.lab.on(node.name, "ss -Hlntup").splitlines():
            protocol, _, _, _, local, _, *process = line.split()
            host, _, port = local.rpartition(":")
            everywhere = host in ("*", "0.0.0.0", "[::]")
            if host.startswith(("127.", "[::1]", "[::ffff:127.")):
                continue
            for address in own if everywhere else [host]:
                if address != cloud.shared or address in own:
                    yield Listener(node.name, protocol, address, int(port), " ".join(process))


def counters(cloud: Cloud) -> tuple[list[str], dict[str, int]]:
    """Read the handle of each node's table, and how many packets it has dropped."""
    nodes = (node.name for node in cloud.lab.sandbox.nodes)
    rules = {node: cloud.lab.on(node, "nft --handle list table inet bob") for node in nodes}
    dropped = re.compile(r"counter packets (\d+) bytes \d+ drop")
    return (
        [text.partition("\n")[0] for text in rules.values()],
        {node: int(dropped.search(text)[1]) for node, text in rules.items()},
    )


def counted(cloud: Cloud, probe: Callable[[], str]) -> tuple[str, dict[str, int]]:
    """Return a probe's output and each node's drops. A reload of a table resets its counter."""

    def without_reload() -> tuple[str, dict[str, int]] | None:
        (tables, before), output, (later, after) = counters(cloud), probe(), counters(cloud)
        return (output, {n: after[n] - before[n] for n in after}) if tables == later else None

    return await_true(without_reload, what="a probe between two reloads", deadline=LONG)


def exposed(cloud: Cloud, run: Callable[[str], str]) -> list[str]:
    """The listeners that give something to whoever runs a shell command like this."""
    found = [each for each in listeners(cloud) if (each.protocol, each.port) not in ALLOWED]
    assert {4567, 5671, 8301, 16514, 25672} <= {each.port for each in found}
    assert any("qemu" in each.process for each in found)
    asked = [[each.protocol, each.address, each.port, LOGINS.get(each.port)] for each in found]
    command = shlex.join(["python3", "-c", PROBE, json.dumps(asked)])
    output, dropped = counted(cloud, lambda: run(command))
    results = list(zip(found, json.loads(output), strict=True))
    mgmt = {node.addresses["mgmt"] for node in cloud.lab.sandbox.nodes}
    wrong = [
        f"{each}: {answer}"
        for each, answer in results
        if answer not in ("refused", "login", "sent")
        and (answer != "no route" or each.address in mgmt)
    ]
    for node, count in dropped.items():
        sent = [each for each, answer in results if answer == "sent" and each.node == node]
        if count < len(sent):
            wrong.append(f"not all of these were dropped: {sent}")
    return wrong


def test_a_guest_gets_nothing_from_any_listener(cloud: Cloud, guest: dict, key: str) -> None:
    assert exposed(cloud, lambda command: said(guest, key, command, seconds=LONG)) == []


def from_the_lan(cloud: Cloud, command: str) -> str:
    """The switch has an address on every network, and is no node."""
    argv = ["ip", "netns", "exec", cloud.lab.sandbox.layout.netns, "sh", "-c", command]
    return subprocess.run(argv, capture_output=True, text=True, timeout=LONG, check=True).stdout


def test_a_machine_on_the_lan_gets_nothing_from_any_listener(cloud: Cloud, guest: dict) -> None:
    assert exposed(cloud, lambda command: from_the_lan(cloud, command)) == []
    answer = requests.get(f"http://{cloud.shared}:8080/keystone/v3", timeout=LONG)
    assert (answer.status_code, "Use HTTPS" in answer.text) == (403, True)


def test_a_new_listener_would_be_found(cloud: Cloud, guest: dict) -> None:
    cloud.lab.on("n1", "systemd-run --unit stray busybox httpd -f -p 18080")
    try:
        found = exposed(cloud, lambda command: from_the_lan(cloud, command))
    finally:
        cloud.lab.on("n1", "systemctl stop stray")
    assert found
    assert all("port=18080" in each for each in found)


def test_a_guest_cannot_pass_as_a_node_even_without_port_security(
    cloud: Cloud, guest: dict, key: str
) -> None:
    network = cloud.openstack().network
    (port,) = network.ports(device_id=guest["id"])
    network.update_port(port, security_group_ids=[], is_port_security_enabled=False)
    victim, target = (cloud.lab.sandbox.node(name).addresses["mgmt"] for name in ("n1", "n2"))
    forge = (
        "import socket; s = socket.socket(type=socket.SOCK_DGRAM); "
        f"s.setsockopt(0, 19, 1); s.bind(('{victim}', 0)); s.sendto(b'x', ('{target}', 8301))"
    )

    def caught() -> bool:
        said(guest, key, shlex.join(["sudo", "python3", "-c", forge]))
        rules = cloud.lab.on(guest["host"], "nft list table netdev bob")
        return "\tip saddr @nodes counter packets 0 " not in rules

    assert "\tip saddr @nodes" in cloud.lab.on(guest["host"], "nft list table netdev bob")
    await_true(caught, what="the forged packet is dropped on its host", deadline=LONG)


def test_no_password_or_token_crosses_the_switch(cloud: Cloud, guest: dict, wire: Path) -> None:
    canary = base64.b16encode(os.urandom(16))
    with capture.capturing(cloud.lab.sandbox.layout.netns, wire):
        requests.get(f"http://{cloud.shared}:8080/", headers={"X-Canary": canary}, timeout=LONG)
        cloud.bob("vm", "ls")
    client = nomad(cloud.lab)
    words = {
        f"{each['Path']} {name}": value.splitlines()[-2] if "PRIVATE KEY" in value else value
        for each in client.http.request("GET", "/v1/vars").json()
        for name, value in client.variables.get(each["Path"]).items.items()
        if len(value) >= 32
    }
    tokens = re.findall(r"[0-9a-f-]{36}|[A-Za-z0-9+/]{43}=", json.dumps(secrets(cloud.lab)))
    words |= {f"token {number}": token for number, token in enumerate(tokens)}
    assert "nomad/jobs/keystone admin_password" in words
    seen = wire.read_bytes()
    assert canary in seen
    assert set(re.findall(capture.LOST + rb"(\d+)", seen)) == {b"0"}
    assert [name for name, value in words.items() if value.encode() in seen] == []
    assert not re.search(rb"gAAAAA[\w-]{100}|(?i:X-(Auth|Subject)-Token)", seen)
    assert [word for word in capture.WORDS if word in seen] == []


def test_vnc_wants_a_certificate_even_from_a_node(cloud: Cloud, guest: dict) -> None:
    ask = (
        "import socket, sys; s = socket.create_connection((sys.argv[1], int(sys.argv[2])), 30); "
        "s.sendall(s.recv(12)); print(list(s.recv(9)))"
    )
    display = cloud.lab.on(guest["host"], f"virsh vncdisplay {guest['id']}").strip()
    address, _, number = display.partition(":")
    offered = cloud.lab.run("n1", ["python3", "-c", ask, address, str(5900 + int(number))])
    assert json.loads(offered) == [1, 19], "VeNCrypt alone"


def test_the_console_opens_over_https(cloud: Cloud, guest: dict) -> None:
    vnc.assert_opens(cloud, guest["name"])


def test_horizon_logs_in_with_secure_cookies(cloud: Cloud, guest: dict) -> None:
    given, page = cloud.environment(), f"https://{cloud.shared}/horizon"
    with requests.Session() as browser:
        browser.trust_env, browser.verify = False, given["OS_CACERT"]
        browser.headers["Referer"] = f"{page}/auth/login/"
        browser.get(f"{page}/auth/login/", timeout=LONG).raise_for_status()
        login = {
            "username": given["OS_USERNAME"], "password": given["OS_PASSWORD"],
            "csrfmiddlewaretoken": browser.cookies["csrftoken"], "region": "default",
        }  # fmt: skip
        browser.post(f"{page}/auth/login/", data=login, timeout=LONG).raise_for_status()
        own = cloud.openstack().current_project_id  # Horizon starts in any of a user's projects
        browser.get(f"{page}/auth/switch/{own}/", timeout=LONG).raise_for_status()
        assert guest["name"] in browser.get(f"{page}/project/instances/", timeout=LONG).text
        assert "sessionid" in browser.cookies
        assert all(cookie.secure for cookie in browser.cookies)


def test_each_service_has_rights_on_its_own_virtual_hosts_alone(cloud: Cloud) -> None:
    def rights(user: str) -> set[str]:
        argv = ("/usr/lib/rabbitmq/bin/rabbitmqctl", "--longnames", "-s", "list_user_permissions")
        lines = cloud.in_container("rabbitmq", "rabbitmq", *argv, user).splitlines()
        return {vhost for vhost, *patterns in map(str.split, lines) if set(patterns) != {"^$"}}

    assert [rights(user) for user in ("neutron", "compute")] == [{"neutron"}, {"neutron", "nova"}]
