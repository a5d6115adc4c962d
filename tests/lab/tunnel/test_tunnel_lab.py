"""A cluster behind NAT and a manager outside: two sandboxes, and one port that lets ssh through."""

from __future__ import annotations

import json
import shlex
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

import pytest

from tests.lab.clouds import BUILD_SECONDS, DEPLOY_SECONDS, Cloud
from tests.lab.end_state import consul
from tests.lab.harness import DEGRADED, LONG, Factory, Lab, await_none, await_true, power
from tests.lab.tunnel.behind_nat import BOB, plug, route, with_bob

pytestmark = pytest.mark.full

NAME, ADDRESS = "prod", "manager.test"

ASK = """
import sys, time, urllib.request
url, seconds = sys.argv[1], float(sys.argv[2])
end = time.monotonic() + seconds
while (began := time.monotonic()) < end:
    try:
        status = urllib.request.urlopen(url, timeout=20).status
    except Exception as error:
        status = str(error).replace(" ", "_")
    print(status, round(began, 2), round(time.monotonic() - began, 2), flush=True)
    time.sleep(0.1)
"""


@dataclass(frozen=True)
class Site:
    """The cluster with its operator, and the manager's host."""

    cluster: Lab
    manager: Lab

    def serve(self, *words: str) -> str:
        """Run `bob tunnel WORDS…` on the manager's host."""
        return self.manager.on("n1", f"{BOB} tunnel {' '.join(words)}")

    def bob(self, *words: str, code: int = 0) -> subprocess.CompletedProcess[str]:
        return self.cluster.bob(*words, "--cluster", self.cluster.sandbox.name, code=code)

    def ask(self, path: str = "/demo/") -> str:
        """What a user of the manager gets."""
        url = f"http://{NAME}.{ADDRESS}{path}"
        return self.manager.on("n1", f"curl -sS -m 20 {url}", check=False)

    def active(self) -> str:
        """The node that has the tunnel."""
        found = json.loads(self.bob("tunnel", "status", "-o", "json").stdout)
        return str(found["managers"][0]["node"])


@pytest.fixture(scope="module")
def site(sandbox_factory: Factory, tmp_path_factory: pytest.TempPathFactory) -> Site:
    """Bob is on the manager's host; the cluster has a service, and no way but to port 2222."""
    installed = with_bob(tmp_path_factory.mktemp("layer"))
    manager = Lab(sandbox_factory("manager", 1, installed), tmp_path_factory.mktemp("m"))
    cluster = Lab(sandbox_factory("behind", 3), tmp_path_factory.mktemp("state"))
    made = Site(cluster, manager)
    plug(cluster, manager)
    route(cluster, manager)
    address = manager.sandbox.node("n1").addresses["mgmt"]
    for lab in (cluster, manager):
        for node in lab.sandbox.layout:
            line = f"{address} {ADDRESS} {NAME}.{ADDRESS}"
            lab.on(node.name, f"echo {line} >> /etc/hosts")
    cluster.init()
    made.bob("deploy", "demo", "--yes")
    return made


@pytest.fixture(scope="module")
def joined(site: Site) -> Site:
    """As the manual page says."""
    site.serve("serve", ADDRESS)
    text = site.serve("invite", NAME).strip()
    site.bob("tunnel", "join", text, "--yes")
    return site


@contextmanager
def asking(site: Site, seconds: int) -> Iterator[list[tuple[str, float, float]]]:
    """Requests all the time: status, when, how long."""
    answers: list[tuple[str, float, float]] = []

    def ask() -> None:
        url = f"http://{NAME}.{ADDRESS}/demo/"
        said = site.manager.run("n1", ["python3", "-c", ASK, url, str(seconds)])
        for line in said.splitlines():
            status, began, took = line.split()
            answers.append((status, float(began), float(took)))

    thread = threading.Thread(target=ask)
    thread.start()
    try:
        yield answers
    finally:
        thread.join()


def test_users_outside_reach_a_cluster_that_nobody_can_connect_to(joined: Site) -> None:
    assert "Hello" in joined.ask()
    assert joined.serve("status").count(NAME) >= 2
    node = joined.cluster.sandbox.node("n1").addresses["mgmt"]
    no = joined.manager.on("n1", f"curl -sS -m 3 http://{node}:8080/ 2>&1 || true")
    assert "curl: (" in no


def test_requests_survive_the_host_that_has_the_tunnel(joined: Site) -> None:
    victim = joined.active()
    with asking(joined, 25) as answers:
        time.sleep(3)
        power(joined.cluster.sandbox, [victim], "off")
    try:
        assert {status for status, _, _ in answers} == {"200"}
        slowest = max(took for _, _, took in answers)
        print(f"the host with the tunnel lost its power: one request took {slowest} s")
        assert slowest < 10
        assert joined.active() != victim
    finally:
        power(joined.cluster.sandbox, [victim], "on")
        joined.cluster.sound()
        route(joined.cluster, joined.manager)


def test_doctor_names_the_broken_part_and_it_mends_itself(joined: Site) -> None:
    joined.manager.on("n1", "systemctl stop bob-tunnel")
    try:
        words = ("doctor", "--cluster", joined.cluster.sandbox.name)

        def missing() -> list[str]:
            said = subprocess.run(
                joined.cluster.command(*words), capture_output=True, text=True,
                env=joined.cluster.environment, timeout=LONG,
            ).stdout  # fmt: skip
            return [] if "nothing listens on the manager's port" in said else [said]

        await_none(missing, "bob doctor does not name it", deadline=60)
        joined.bob("tunnel", "status", code=DEGRADED)
    finally:
        joined.manager.on("n1", "systemctl start bob-tunnel")
    await_true(lambda: "Hello" in joined.ask(), what="an answer", deadline=90)
    joined.cluster.sound()


def test_the_host_that_had_the_tunnel_leaves_no_check_behind(joined: Site) -> None:
    def states() -> list[str]:
        checks = consul(joined.cluster).catalog.checks()
        return [check.status for check in checks if check.service_name.startswith("tunnel-")]

    await_true(lambda: states() == ["passing"], what="only the holder's check", deadline=LONG)
    joined.bob("tunnel", "status")


SIZE = 20 * 2**20
THERE_AND_BACK = f"""
head -c {SIZE} /dev/urandom > sent
openstack image create --file sent --disk-format raw --container-format bare tunnel
openstack image save --file received tunnel
cmp sent received
"""
PAGE = """
cd /opt/bob/src/examples/catalogue/manager && python3 -c 'import manager; print(manager.page())'
"""


@pytest.mark.timeout(2 * BUILD_SECONDS)
def test_openstack_works_from_the_managers_side_without_any_other_setting(joined: Site) -> None:
    """By Debian's own program, with nothing but what `bob shellenv --openstack` prints."""
    cloud = Cloud(joined.cluster)
    cloud.bob("deploy", "keystone", "glance", "--yes", seconds=BUILD_SECONDS)
    login = cloud.environment()
    assert login["OS_AUTH_URL"] == f"http://{NAME}.{ADDRESS}/keystone/v3"
    exports = "".join(f"export {name}={shlex.quote(text)}\n" for name, text in login.items())

    def outside(script: str) -> str:
        """On the manager's host; on a busy machine it may take minutes to install a program."""
        argv = joined.manager.sandbox.ssh_command("n1", ["sh", "-ec", exports + script])
        done = subprocess.run(
            argv, capture_output=True, text=True, timeout=DEPLOY_SECONDS,
            stdin=subprocess.DEVNULL, check=False,
        )  # fmt: skip
        assert not done.returncode, done.stderr
        return done.stdout

    def strangers() -> list[str]:
        """Addresses in the catalogue that nobody outside can reach."""
        every = json.loads(outside("openstack catalog list -f json"))
        urls = [
            each["url"] for s in every for each in s["Endpoints"] if each["interface"] == "public"
        ]
        ours = f"http://{NAME}.{ADDRESS}/"
        return [url for url in urls if not url.startswith(ours)] if urls else ["no service yet"]

    outside("apt-get -qq update && apt-get -qq install -y python3-openstackclient")
    token = json.loads(outside("openstack token issue -f json"))
    assert token["id"]
    assert token["project_id"]
    await_none(strangers, "the catalogue leads elsewhere", deadline=LONG, interval=5.0)
    outside(THERE_AND_BACK)
    assert "Keystone v3" in joined.manager.on("n1", PAGE)
