"""Who joins whom when parts of a cluster have lost each other, or never met."""

from __future__ import annotations

import json
import threading
from collections.abc import Sequence
from types import SimpleNamespace
from typing import Any

import pytest

from bob.agent import gossip
from bob.agent.gossip import ConsulPool, Gossip, NomadPool, missing
from bob.clients.consul import Member, MemberStatus
from bob.clients.http import Refused, Unreachable
from inventory import NetworkName
from tests.unit.agent.agent_doubles import PlayedMachine

SERVERS = ("s1", "s2", "s3")


@pytest.mark.parametrize(
    ("own", "alive", "expected"),
    [
        ("s1", {"s1"}, ("s2", "s3")),  # it has joined itself
        ("s1", {"s1", "s2", "c1"}, ("s3",)),  # two groups that each joined inside
        ("s1", {"s1", "s2", "s3"}, ()),
        ("c1", {"c1"}, SERVERS),
        ("c1", {"c1", "c2"}, SERVERS),  # clients alone are no cluster
        ("c1", {"c1", "s2"}, ()),  # s2 looks for the others
    ],
)
def test_who_is_missing(own: str, alive: set[str], expected: tuple[str, ...]) -> None:
    assert missing(SERVERS, own, alive) == expected


class Site:
    """Hosts whose agents know each other in groups; `up` says who can be reached."""

    def __init__(self, *groups: set[str], up: set[str]) -> None:
        self.groups = [set(group) for group in groups]
        self.up = up
        self.joins: list[tuple[str, str]] = []

    def group(self, host: str) -> set[str]:
        return next(group for group in self.groups if host in group)


class PlayedPool:
    name, port = "consul-mgmt", 8300

    def __init__(self, site: Site, own: str) -> None:
        self.site, self.own = site, own

    def missing(self) -> Sequence[str]:
        return missing(SERVERS, self.own, self.site.group(self.own))

    def join(self, address: str) -> None:
        self.site.joins.append((self.own, address))
        one, other = self.site.group(self.own), self.site.group(address)
        if one is not other:
            self.site.groups.remove(other)
            one |= other


class Waits(threading.Event):
    """Lets so many waits pass, then stops; `then` happens at each."""

    def __init__(self, waits: int, then: Any = lambda: None) -> None:
        super().__init__()
        self.left, self.then = waits, then

    def wait(self, timeout: float | None = None) -> bool:
        self.then()
        self.left -= 1
        if self.left <= 0:
            self.set()
        return self.is_set()


def look(site: Site, own: str, waits: int = 4, then: Any = lambda: None) -> None:
    answers = lambda address, port: port == 8300 and address in site.up  # noqa: E731
    Gossip(PlayedPool(site, own), answers).run(Waits(waits, then), lambda _: None)


@pytest.mark.parametrize(
    "groups",
    [
        ({"s1"}, {"s2"}, {"s3"}, {"c1"}),
        ({"s1", "c1"}, {"s2", "s3"}),
        ({"s1", "s2"}, {"s3", "c1"}),
    ],
)
def test_whatever_was_apart_comes_together(groups: tuple[set[str], ...]) -> None:
    site = Site(*groups, up={*SERVERS, "c1"})
    for host in (*SERVERS, "c1"):
        look(site, host)
    assert site.groups == [{*SERVERS, "c1"}]


def test_who_does_not_answer_is_joined_as_soon_as_it_does() -> None:
    site = Site({"s1"}, {"s2", "s3"}, up=set())
    looks: list[int] = []

    def back_after_five() -> None:
        looks.append(len(site.joins))
        if len(looks) == 5:
            site.up = {"s2"}

    look(site, "s1", 8, back_after_five)
    assert looks[:5] == [0] * 5
    assert site.joins == [("s1", "s2")]


def test_who_stays_missing_after_a_join_is_not_joined_all_the_time() -> None:
    """A host that was taken out for good, or a server that now belongs to somebody else."""

    class Deaf(PlayedPool):
        def join(self, address: str) -> None:
            self.site.joins.append((self.own, address))
            raise Unreachable("no installed keys could decrypt the message", sent=True)

    site = Site({"s1"}, {"s2"}, {"s3"}, up=set(SERVERS))
    Gossip(Deaf(site, "s1"), lambda *_: True).run(Waits(9), lambda _: None)
    assert sorted(site.joins) == [("s1", "s2"), ("s1", "s3")]


# ---- the agents


def consul_host(machine: PlayedMachine, **tokens: str) -> ConsulPool:
    config = {
        "retry_join": SERVERS,
        "bind_addr": "s1",
        "client_addr": "127.0.0.1",
        "ports": {"http": 8510},
        "acl": {"tokens": tokens},
    }
    machine.file("/etc/bob/consul-storage/consul.json").write_text(json.dumps(config))
    return ConsulPool(NetworkName.STORAGE, machine)


@pytest.fixture
def machine(tmp_path: Any) -> PlayedMachine:
    return PlayedMachine(tmp_path)


def answer(monkeypatch: pytest.MonkeyPatch, members: Any) -> list[tuple[str, str]]:
    """Have Consul's agent answer; the address and the token of each question."""
    asked: list[tuple[str, str]] = []

    class Agent:
        def members(self) -> Any:
            if isinstance(members, Exception):
                raise members
            return members

    class Client:
        agent = Agent()

    def client(url: str, token: str, **_: object) -> Any:
        asked.append((url, token))
        return Client()

    monkeypatch.setattr(gossip, "Consul", client)
    return asked


def test_consul_is_asked_with_the_token_that_it_knows_by_itself(
    machine: PlayedMachine, monkeypatch: pytest.MonkeyPatch
) -> None:
    known = [Member("n1", "s1", MemberStatus.ALIVE, True),
             Member("n2", "s2", MemberStatus.FAILED, True),
             Member("n3", "s3", MemberStatus.ALIVE, True)]  # fmt: skip
    asked = answer(monkeypatch, known)
    assert consul_host(machine, agent="a", agent_recovery="r").missing() == ("s2",)
    assert asked == [("http://127.0.0.1:8510", "r")]


def test_an_agent_that_started_without_the_token_reads_its_file_once_more(
    machine: PlayedMachine, monkeypatch: pytest.MonkeyPatch
) -> None:
    answer(monkeypatch, Refused("ACL not found", status=403))
    pool = consul_host(machine, agent_recovery="r")
    for _ in range(3):
        with pytest.raises(Refused):
            pool.missing()
    assert machine.asked == ["systemctl reload consul-storage"]
    consul_host(machine, agent_recovery="of a rotation")
    with pytest.raises(Refused):
        pool.missing()
    assert len(machine.asked) == 2


def test_an_agent_without_such_a_token_is_left_alone(machine: PlayedMachine) -> None:
    assert consul_host(machine, agent="a").missing() == ()


def test_servers_of_nomad_look_for_each_other_until_they_reach_a_leader(
    machine: PlayedMachine, monkeypatch: pytest.MonkeyPatch
) -> None:
    place = machine.file("/etc/bob/nomad/nomad.json")
    config = {"addresses": {"http": "127.0.0.1 s2"}, "ports": {"http": 4646}}
    healths, asked = [False, True], []

    class State:
        def agent_health(self) -> Any:
            return SimpleNamespace(server=healths.pop(0))

    def client(url: str, **_: object) -> Any:
        asked.append(url)
        return SimpleNamespace(state=State())

    monkeypatch.setattr(gossip, "Nomad", client)
    pool = NomadPool(machine)
    place.write_text(json.dumps(config))
    assert pool.missing() == ()
    join = {"retry_join": SERVERS}
    config |= {"server": {"server_join": join}, "advertise": {"serf": "s2"}}
    place.write_text(json.dumps(config))
    assert [pool.missing(), pool.missing()] == [("s1", "s3"), ()]
    assert asked == ["https://127.0.0.1:4646"]  # its connection is kept


def test_every_pool_is_looked_after_by_itself(machine: PlayedMachine) -> None:
    names = set(gossip.works([NetworkName.MGMT, NetworkName.TENANT], machine))
    assert names == {"gossip pool consul-mgmt", "gossip pool consul-tenant", "gossip pool nomad"}
