"""The manager is a cluster itself: it loses the host with the VIP, and goes on."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

import pytest
import requests

from tests.lab.clouds import BUILD_SECONDS, Cloud
from tests.lab.harness import LONG, Factory, Lab, await_true, power
from tests.lab.tunnel.behind_nat import BOB, plug, route, with_bob

pytestmark = pytest.mark.full

EXAMPLES = Path(__file__).parents[3] / "examples" / "catalogue"
NAME, ADDRESS = "prod", "manager.test"
ALONE = "servers: 1\nsingle_server: accept-no-redundancy\n"
ASKED_SECONDS, BEFORE_SECONDS = 45, 3
OK = 200
EVERY = 0.2


@dataclass(frozen=True)
class Site:
    """The manager's three hosts, and a small cluster that can only dial out."""

    managers: Cloud
    cluster: Cloud

    def tunnel(self, node: str, *words: str) -> str:
        """Run `bob tunnel WORDS…` on one of the manager's hosts."""
        return self.managers.lab.on(node, f"{BOB} tunnel {' '.join(words)}")

    def get(self, host: str, path: str, port: int = 80) -> requests.Response:
        """As a user whose names lead to the VIP."""
        url = f"http://{self.managers.shared}:{port}{path}"
        with requests.Session() as session:
            session.trust_env = False
            return session.get(url, headers={"Host": host}, timeout=20)

    def api(self) -> requests.Response:
        """A service of the cluster."""
        return self.get(f"{NAME}.{ADDRESS}", "/page/")

    def page(self) -> requests.Response:
        """That of the manager."""
        return self.get(ADDRESS, "/manager/", 8080)


@pytest.fixture(scope="module")
def site(sandbox_factory: Factory, tmp_path_factory: pytest.TempPathFactory) -> Site:
    """As the manual page says, for a manager that was one host before."""
    installed = with_bob(tmp_path_factory.mktemp("layer"))
    managers = Lab(sandbox_factory("managers", 3, installed), tmp_path_factory.mktemp("m"))
    cluster = Lab(sandbox_factory("small", 1), tmp_path_factory.mktemp("c"))
    with cluster.inventory.open("a") as file:
        file.write(ALONE)
    made = Site(Cloud(managers), Cloud(cluster))
    plug(cluster, managers)
    route(cluster, managers)
    alone = str(managers.sandbox.node("n1").addresses["mgmt"])
    for lab in (managers, cluster):
        for node in lab.sandbox.layout:
            lab.on(node.name, f"echo {alone} {ADDRESS} {NAME}.{ADDRESS} >> /etc/hosts")
    cluster.init()
    made.cluster.bob("deploy", "page", "--yes")
    made.tunnel("n1", "serve", ADDRESS)
    made.cluster.bob("tunnel", "join", made.tunnel("n1", "invite", NAME).strip(), "--yes")

    former = tmp_path_factory.mktemp("former")
    for name in ("settings.json", "clusters.json", "host_key"):
        (former / name).write_text(managers.on("n1", f"cat /var/lib/bob-tunnel/{name}"))
    managers.init()
    made.managers.bob("config", "set", "keepalived", f"address={made.managers.shared}", "--yes")
    made.managers.bob("tunnel", "import", str(former), "--yes")
    made.managers.bob("deploy", "tunnel-end", "--yes")
    for lab in (managers, cluster):
        for node in lab.sandbox.layout:
            move = f"s/^{alone} {ADDRESS}/{made.managers.shared} {ADDRESS}/"
            lab.on(node.name, f"sed '{move}' /etc/hosts > /tmp/new; cat /tmp/new > /etc/hosts")

    def moved() -> bool:
        with suppress(requests.Timeout):  # a request may hang while the cluster reconnects
            return made.api().ok
        return False

    await_true(moved, what="the cluster at the VIP", deadline=LONG)
    return made


@dataclass
class Answers:
    """Of one thing that is asked all the time; times are in seconds since its beginning."""

    failed: list[float] = field(default_factory=list)
    slowest: float = 0.0
    last: int = 0


@contextmanager
def asking(*asked: Callable[[], requests.Response]) -> Iterator[list[Answers]]:
    """Requests all the time, for `ASKED_SECONDS`."""
    answers, began = [Answers() for _ in asked], time.monotonic()

    def ask(get: Callable[[], requests.Response], found: Answers) -> None:
        while (begun := time.monotonic()) - began < ASKED_SECONDS:
            try:
                found.last = get().status_code
            except requests.RequestException:
                found.last = 0
            took = time.monotonic() - begun
            found.slowest = max(found.slowest, round(took, 1))
            if found.last != OK:
                found.failed.append(round(begun + took - began, 1))
            time.sleep(EVERY)

    with ThreadPoolExecutor() as pool:
        running = [pool.submit(ask, get, found) for get, found in zip(asked, answers, strict=True)]
        yield answers
        for each in running:
            each.result()


@contextmanager
def lost(site: Site, *asked: Callable[[], requests.Response]) -> Iterator[list[str]]:
    """The host with the VIP has lost its power, and all that is asked answers again.

    Gives the others; in the end all is as before.
    """
    (victim,) = site.managers.holders()
    sandbox = site.managers.lab.sandbox
    try:
        with asking(*asked) as answers:
            time.sleep(BEFORE_SECONDS)
            power(sandbox, [victim], "off")
        print(f"{victim} lost its power after {BEFORE_SECONDS} s: {answers}")
        assert [found.last for found in answers] == [OK] * len(asked)
        others = [node.name for node in sandbox.layout if node.name != victim]
        assert site.managers.holders() <= set(others)
        yield others
    finally:
        power(sandbox, [victim], "on")
        site.managers.lab.sound()


def test_every_host_of_the_manager_leads_to_the_cluster(site: Site) -> None:
    ask = f"curl -sS -H 'Host: {NAME}.{ADDRESS}' http://{{}}/page/"
    for node in site.managers.lab.sandbox.layout:
        words = ask.format(node.addresses["mgmt"])
        await_true(
            lambda name=node.name, words=words: "Hello" in site.managers.lab.on(name, words),
            what=f"{node.name} leads to the cluster, which has just moved here", deadline=LONG,
        )  # fmt: skip
        found = json.loads(site.tunnel(node.name, "status", "-o", "json"))
        assert [(each["name"], each["broken"]) for each in found["clusters"]] == [(NAME, "")]
    (known,) = site.managers.asked("tunnel", "status")["clusters"]
    assert (known["name"], known["broken"]) == (NAME, "")


def test_a_cluster_comes_back_when_the_host_with_the_address_is_lost(site: Site) -> None:
    """What the lost host knew, the others know: nobody has to join again, and others can."""
    with lost(site, site.api) as others:
        assert "has joined" in site.tunnel(others[0], "status")
        assert site.managers.bob("tunnel", "invite", "later").startswith("bob-tunnel-1:")
    # The command fails on the returned host until the robot has scaled tunnel-end up again.
    lab, if_successful = site.managers.lab, f'out=$({BOB} tunnel status) && echo "$out"'
    for node in lab.sandbox.layout:
        await_true(
            lambda name=node.name: "later" in lab.on(name, if_successful, check=False),
            what=f"{node.name} knows who was invited meanwhile", deadline=LONG,
        )  # fmt: skip


@pytest.mark.timeout(2 * BUILD_SECONDS)
def test_the_page_of_the_manager_comes_back_as_well(site: Site) -> None:
    """With a database on three hosts, which one of them has left."""
    site.managers.bob("deploy", "manager", "--catalogue", str(EXAMPLES), "--yes")
    assert f">{NAME}</a>" in site.page().text
    with lost(site, site.page, site.api):
        await_true(lambda: ">since " in site.page().text, what="the database", deadline=LONG)
