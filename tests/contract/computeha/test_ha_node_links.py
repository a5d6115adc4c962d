"""NICs as a real kernel tells of them, in a network of their own; neighbours on real sockets."""

from __future__ import annotations

import socket
import threading
from collections.abc import Callable
from pathlib import Path

import pytest

from bob.daemon import echo
from bob.waiting import wait_for
from computeha.model import UPLINK_CUT
from computeha.node import networks
from computeha.node.networks import Links
from tests.contract.clients.loopback_agents import free_ports
from tests.contract.clients.namespaces import in_own_network, ip

SOON = 60.0
OWN = {"mgmt": "10.101.0.11", "storage": "10.102.0.11"}


class Watched:
    """`Links` in the network of this thread; `cuts` are what it told of.

    Entering waits until it has found the NICs: one that is deleted earlier is never known.
    """

    def __init__(self, uplink: Path = Path("/nonexistent")) -> None:
        self.cuts: list[frozenset[str]] = []
        self.stop = threading.Event()
        self.links = Links(OWN, lambda: self.cuts.append(self.links.cut), uplink)
        self._thread = threading.Thread(
            target=self.links.run, args=(self.stop, lambda _: None), daemon=True
        )

    def __enter__(self) -> Watched:
        looked, look = threading.Event(), self.links.look

        def looking() -> None:
            look()
            looked.set()

        self.links.look = looking
        self._thread.start()
        assert looked.wait(SOON)
        return self

    def __exit__(self, *_: object) -> None:
        self.stop.set()
        ip("link", "add", "last", "type", "bridge")  # it waits for the kernel to tell of something
        self._thread.join(SOON)
        assert not self._thread.is_alive()

    def until(self, *cut: str) -> None:
        wait_for(
            lambda: self.links.cut == frozenset(cut), what=f"cut: {cut}", deadline=SOON,
            interval=0.01,
        )  # fmt: skip


def plugged() -> None:
    for number, (network, address) in enumerate(OWN.items()):
        ip("link", "add", network, "type", "veth", "peer", "name", f"port{number}")
        ip("address", "add", f"{address}/24", "dev", network)
        ip("link", "set", network, "up")
        ip("link", "set", f"port{number}", "up")


def test_the_nic_of_the_guests_is_watched(tmp_path: Path) -> None:
    def scene() -> None:
        def told(uplink: str) -> None:
            wait_for(lambda: watched.links.uplink == uplink, what=repr(uplink), deadline=SOON)

        plugged()
        (tmp_path / "uplink").write_text("mgmt")
        with Watched(tmp_path / "uplink") as watched:
            told("mgmt")
            ip("link", "add", "vms", "up", "type", "veth", "peer", "name", "switch")
            (tmp_path / "uplink").write_text("vms")
            told(UPLINK_CUT)
            ip("link", "set", "switch", "up")
            told("")

    in_own_network(scene)


def test_a_network_that_is_configured_anew_is_not_cut() -> None:
    def scene() -> None:
        plugged()
        with Watched() as watched:
            watched.until()
            ip("address", "del", "10.102.0.11/24", "dev", "storage")
            ip("link", "set", "port0", "down")
            watched.until("mgmt")

    in_own_network(scene)


@pytest.mark.parametrize(
    ("cut", "mended"),
    [
        ("link set port1 down", "link set port1 up"),  # the cable, or the port of the switch
        ("link set storage down", "link set storage up"),
        ("link del storage", ""),
    ],
)
def test_a_network_that_is_cut_is_told_at_once(
    cut: str, mended: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(networks, "KERNEL_SECONDS", 10 * SOON)  # it is the kernel that tells

    def scene() -> None:
        plugged()
        with Watched() as watched:
            watched.until()
            ip(*cut.split())
            watched.until("storage")
            if mended:
                ip(*mended.split())
                watched.until()

    in_own_network(scene)


def test_nics_of_vms_are_no_news(monkeypatch: pytest.MonkeyPatch) -> None:
    looks: list[object] = []
    places_of: Callable[..., dict[str, int]] = networks.places_of

    def counted(addresses: dict[str, str]) -> dict[str, int]:
        looks.append(addresses)
        return places_of(addresses)

    monkeypatch.setattr(networks, "places_of", counted)
    monkeypatch.setattr(networks, "KERNEL_SECONDS", 10 * SOON)

    def scene() -> None:
        plugged()
        with Watched() as watched:
            watched.until()
            before = len(looks)
            for number in range(5):
                ip("link", "add", f"tap{number}", "type", "bridge")
                ip("link", "set", f"tap{number}", "up")
                ip("link", "del", f"tap{number}")
            ip("link", "set", "port0", "down")
            watched.until("mgmt")
            assert len(looks) - before <= 2

    in_own_network(scene)


def test_a_neighbour_is_reached_when_it_answers_or_refuses() -> None:
    port, deaf = free_ports(2)
    own = {"mgmt": "127.78.1.1", "storage": "127.78.2.1", "tenant": "10.255.255.1"}
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as neighbour:
        neighbour.bind(("127.78.1.2", port))

        def answer() -> None:
            content, whom = neighbour.recvfrom(64)
            neighbour.sendto(echo.answer(content) or b"", whom)

        thread = threading.Thread(target=answer)
        thread.start()
        asked = {"mgmt": ["127.78.1.2"], "storage": ["127.78.2.2"], "tenant": ["127.78.3.2"]}
        # On storage nobody listens: the host refuses. On tenant we have no address any more.
        assert echo.reached(port, own, asked, SOON) == {"mgmt", "storage"}
        thread.join()
        assert echo.reached(port, own, {"mgmt": ["127.78.1.2"]}, 0.2) == frozenset()
    assert echo.reached(deaf, own, {}, SOON) == frozenset()
