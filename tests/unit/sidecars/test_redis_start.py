"""Who becomes the master of redis, and what the programs of an instance are started with."""

from __future__ import annotations

import socket
import threading
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from sidecars.redis import keeper, start
from sidecars.redis.decide import Observation, choose, decide
from sidecars.redis.peers import Peers, Server

A, B, C = "10.0.0.1", "10.0.0.2", "10.0.0.3"
SENTINEL = 26379


def peers_of(address: str, members: tuple[str, ...] = (A, B, C)) -> Peers:
    return Peers(address, members, "pw", 6379, SENTINEL, down_after=2000, memory=64)


class Host:
    """One instance. `masters` claim to be master, `names` is what each host's sentinel says; nobody
    else answers, and no real time passes."""

    def __init__(self, peers: Peers) -> None:
        self.peers = peers
        self.now, self.masters, self.names = 0.0, list[str](), dict[str, str]()

    def ask(self, host: str, port: int, *words: str) -> list[str]:
        if port == SENTINEL:
            return [self.names[host], "6379"] if host in self.names else []
        return ["master", "7"] if words == ("ROLE",) and host in self.masters else []

    def monotonic(self) -> float:
        return self.now

    def sleep(self, seconds: float) -> None:
        self.now += seconds

    def lines(self, role: str) -> list[str]:
        if role == "redis":
            return start.server_config(self.peers, None)
        return start.sentinel_config(self.peers)


On = Callable[..., Host]


@pytest.fixture
def host(monkeypatch: pytest.MonkeyPatch) -> On:
    def on(address: str, members: tuple[str, ...] = (A, B, C)) -> Host:
        made = Host(peers_of(address, members))
        monkeypatch.setattr(Peers, "ask", made.ask)
        monkeypatch.setattr(start, "time", made)
        monkeypatch.setattr(keeper, "appointed", lambda _: keeper.Appointed(B, 17))
        return made

    return on


@pytest.mark.parametrize(
    ("masters", "names", "found"),
    [
        ([], {}, ""),
        ([], {B: A, C: A}, ""),  # a dead address is no master, whoever names it
        ([C], {B: A}, C),
        ([A, C], {A: A, B: C, C: C}, C),  # the network was cut, and is whole again
    ],
)
def test_the_master_is_who_says_so(
    host: On, masters: list[str], names: dict[str, str], found: str
) -> None:
    made = host(B)
    made.masters, made.names = masters, names
    assert made.peers.master() == found


@pytest.mark.parametrize(("masters", "copies"), [([C], f"{C} 6379"), ([], "127.0.0.1 1")])
def test_a_server_copies_the_living_master_and_takes_no_writes_without_one(
    host: On, masters: list[str], copies: str
) -> None:
    made = host(B)
    made.masters, made.names = masters, {C: A}
    lines = made.lines("redis")
    assert f"replicaof {copies}" in lines
    assert "min-replicas-to-write 1" in lines
    assert "appendonly no" in lines  # the folder is not there
    assert made.now == 0


def test_a_master_that_restarts_waits_for_another_one_to_be_chosen(host: On) -> None:
    made = host(A)
    made.names = {B: A, C: A}
    assert "replicaof 127.0.0.1 1" in made.lines("redis")
    assert made.now >= made.peers.failover_seconds
    made.masters = [B]
    assert f"replicaof {B} 6379" in made.lines("redis")


@pytest.mark.parametrize(
    ("size", "replicas"), [(0, 0), (1, 0), (2, 0), (3, 1), (4, 1), (5, 2), (7, 3)]
)
def test_a_master_needs_replicas_only_where_the_others_could_choose_another_one(
    host: On, size: int, replicas: int
) -> None:
    made = host("10.0.0.0", tuple(f"10.0.0.{number}" for number in range(size)))
    assert replicas == made.peers.replicas
    assert f"min-replicas-to-write {replicas}" in made.lines("redis")


def test_a_host_that_consul_does_not_know_is_not_asked_but_counts() -> None:
    peers = peers_of(C, ("", B, C))
    assert (peers.hosts, peers.size, peers.majority) == ([B, C], 3, 2)


def test_sentinels_keep_their_identity_and_watch_the_living_master(host: On) -> None:
    def lines(address: str, master: str) -> list[str]:
        made = host(address)
        made.masters, made.names = [master], {C: A}
        return made.lines("sentinel")

    once, again, other = lines(B, B), lines(B, C), lines(C, B)
    assert {f"sentinel monitor main {B} 6379 2", "sentinel config-epoch main 17"} < {*once}
    # It was not appointed, so sentinels have chosen it, and tell the number themselves.
    assert {f"sentinel monitor main {C} 6379 2", "sentinel config-epoch main 0"} < {*again}
    ids = [next(line for line in found if "myid" in line) for found in (once, again, other)]
    assert ids[0] == ids[1] != ids[2]
    assert len(ids[0].split()[-1]) == 40


def test_a_sentinel_ends_when_no_master_comes(host: On) -> None:
    with pytest.raises(SystemExit, match="no master after 600 s"):
        host(B).lines("sentinel")


@pytest.mark.parametrize(
    ("me", "seen", "done"),
    [
        (None, {}, ""),
        ({"master": True, "linked": True}, {"master": B}, "mark"),
        ({"of": A, "linked": True}, {"master": A}, ""),
        ({"of": A}, {"master": A}, ""),  # it tries to, and will
        ({"of": A}, {"master": C}, "follow"),
        ({"master": True}, {"master": C}, "follow"),  # cut off while others went on
        ({"of": A}, {"choosing": True, "lost": 7}, ""),
        ({"of": A}, {"choosing": True, "lost": 8}, "appoint"),
        ({"of": A}, {"lost": 0}, "appoint"),  # no sentinel runs that could choose
        ({"of": A, "linked": True}, {"master": A, "contradicted": 7}, ""),
        ({"of": A, "linked": True}, {"master": A, "contradicted": 8}, "renew"),
    ],
)
def test_what_the_keeper_does(me: dict[str, Any] | None, seen: dict[str, Any], done: str) -> None:
    server = None if me is None else Server(B, **{"master": False, **me})
    assert decide(Observation(server, **seen), 8.0) == done


@pytest.mark.parametrize(
    ("living", "chosen"),
    [
        ({A: (5, 1)}, None),  # another one may have newer data
        ({A: (5, 1), B: (5, 1)}, A),
        ({A: (5, 1), B: (6, 1)}, B),
        ({A: (0, 0), C: (0, 3)}, C),  # data of a release that did not write its age
        ({A: (5, 1), B: None, C: (5, 1)}, None),  # it still reads its file
    ],
)
def test_the_newest_data_of_most_servers_is_chosen(
    living: dict[str, tuple[int, int] | None], chosen: str | None
) -> None:
    servers = [Server(name, master=False, data=data) for name, data in living.items()]
    found = choose(servers, 2)
    assert (found and found.host) == chosen


@pytest.fixture
def server() -> Iterator[tuple[int, dict[bytes, bytes]]]:
    """Something that speaks redis' protocol on a port, with answers by the last word asked."""
    answers: dict[bytes, bytes] = {b"pw": b"+OK\r\n"}
    with socket.create_server(("127.0.0.1", 0)) as listener:

        def serve() -> None:
            line, _ = listener.accept()
            with line, line.makefile("rwb") as stream:
                while head := stream.readline():
                    words = [
                        (stream.readline(), stream.readline())[1].strip()
                        for _ in range(int(head[1:]))
                    ]
                    stream.write(answers[words[-1]])
                    stream.flush()

        thread = threading.Thread(target=serve, daemon=True)
        thread.start()
        yield listener.getsockname()[1], answers
        thread.join(10)


@pytest.mark.parametrize(
    ("answer", "texts"),
    [
        (b"*2\r\n$8\r\n10.0.0.9\r\n$4\r\n6379\r\n", ["10.0.0.9", "6379"]),
        (b"*3\r\n$6\r\nmaster\r\n:7\r\n*0\r\n", ["master", "7"]),
        (
            b"*3\r\n$6\r\nmaster\r\n:7\r\n*1\r\n*2\r\n$8\r\n10.0.0.9\r\n$1\r\n7\r\n",
            ["master", "7", "10.0.0.9", "7"],
        ),
        (b"*-1\r\n", []),
        (b"$-1\r\n", []),
        (b"-ERR no such master\r\n", []),
    ],
)
def test_answers_are_read_whole(server: Any, answer: bytes, texts: list[str]) -> None:
    port, answers = server
    answers[b"main"] = answer
    assert peers_of(A).ask("127.0.0.1", port, "main") == texts
