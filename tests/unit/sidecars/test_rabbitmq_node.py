"""The program beside a server of RabbitMQ: what it writes into Consul, and says of itself."""

from __future__ import annotations

from pathlib import Path

import pytest

from sidecars.rabbitmq import node as module
from sidecars.rabbitmq.decide import Node, Phase
from sidecars.runtime.consul import Entry, Unreachable

ME, OTHER = "rabbit@10.0.0.1", "rabbit@10.0.0.2"


class Keys:
    """Consul's keys below the prefix; keys that are taken belong to a session."""

    def __init__(self) -> None:
        self.held: dict[str, tuple[bytes, str]] = {}
        self.away = False

    def read(self) -> dict[str, Entry]:
        if self.away:
            raise Unreachable("no leader")
        return {key: Entry(value, 1) for key, (value, _) in self.held.items()}

    def take(self, key: str, value: bytes, session: str) -> bool:
        if self.away:
            raise Unreachable("no leader")
        if self.held.get(key, (b"", session))[1] != session:
            return False
        self.held[key] = (value, session)
        return True

    def change(self, key: str, value: bytes, index: int) -> bool:
        self.held[key] = (value, "")
        return True

    def delete(self, key: str) -> None:
        del self.held[key]


class Server:
    """Does at once what it is told."""

    def __init__(self, node: Node) -> None:
        self.node = node
        self.done: list[str] = []
        self.silent = False

    def observe(self) -> Node:
        return self.node

    def start(self, joins: str = "") -> None:
        self.done.append(f"join {joins}" if joins else "start")
        self.node = Node(Phase.JOINING if joins else Phase.STARTING)

    def command(self, *words: str, seconds: float = 0) -> bool:
        self.done.append(" ".join(words))
        return True


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> list[float]:
    now = [0.0]
    monkeypatch.setattr(module.time, "monotonic", lambda: now[0])
    monkeypatch.setattr(module, "EPOCH", tmp_path / "epoch")
    monkeypatch.setattr(module, "UNFINISHED", tmp_path / "unfinished")
    monkeypatch.setattr(module, "WANTED", tmp_path / "wanted.json")
    return now


def program(
    monkeypatch: pytest.MonkeyPatch, name: str, node: Node, keys: Keys
) -> module.Supervisor:
    monkeypatch.setenv("RABBITMQ_NODENAME", name)
    made = module.Supervisor("")
    made._server, made._consul = Server(node), keys  # type: ignore[assignment]
    made._session.id = f"session of {name}"
    return made


def test_one_founds_and_the_other_joins(
    monkeypatch: pytest.MonkeyPatch, clock: list[float]
) -> None:
    keys = Keys()
    first = program(monkeypatch, ME, Node(Phase.EMPTY), keys)
    second = program(monkeypatch, OTHER, Node(Phase.EMPTY), keys)
    for each in (first, second, first):
        each.cycle()
    assert (first._server.done, second._server.done) == (["start"], [])
    first._server.node = Node(Phase.RUNNING, (ME,), (ME,))
    for each in (first, second):
        each.cycle()
    assert second._server.done == [f"join {ME}"]
    assert sorted(keys.held) == ["history", f"nodes/{ME}", f"nodes/{OTHER}"]
    first.cycle()
    assert module.EPOCH.read_text() == "1"


def test_without_consul_who_has_data_starts_and_nobody_else(
    monkeypatch: pytest.MonkeyPatch, clock: list[float]
) -> None:
    keys = Keys()
    keys.away = True
    holder = program(monkeypatch, ME, Node(Phase.STOPPED, (ME, OTHER)), keys)
    empty = program(monkeypatch, OTHER, Node(Phase.EMPTY), keys)
    for clock[0] in (0.0, module.ALONE_SECONDS, 10 * module.ALONE_SECONDS):
        for each in (holder, empty):
            each.cycle()
    assert (holder._server.done, empty._server.done) == (["start"], [])
    assert empty.health("/")[0] == 503


def test_a_slow_server_stays_in_dns_for_a_while(monkeypatch, clock) -> None:
    mine = program(monkeypatch, ME, Node(Phase.RUNNING, (ME,), (ME,)), Keys())
    mine.cycle()
    mine._server.node, mine._server.silent = Node(Phase.STARTING, (ME,)), True
    mine.cycle()
    assert mine.health("/")[0] == 429
    clock[0] += module.SLOW_SECONDS
    assert mine.health("/")[0] == 503


def test_the_check_tells_who_serves_and_who_makes_senders_wait(
    monkeypatch: pytest.MonkeyPatch, clock: list[float]
) -> None:
    runs = Node(Phase.RUNNING, (ME,), (ME,))
    mine = program(monkeypatch, ME, runs, Keys())
    mine.cycle()
    assert mine.health("/") == (200, "running with 10.0.0.1")
    mine._server.node = Node(Phase.RUNNING, (ME,), (ME,), alarms=("disk",))
    mine.cycle()
    code, why = mine.health("/")
    assert (code, "too little disk" in why) == (429, True)
    clock[0] += 2 * module.STALE_SECONDS
    assert mine.health("/")[0] == 503


@pytest.mark.parametrize(
    ("text", "wanted"),
    [
        ("", module.Wanted()),
        ('{"count": 3, "hosts": [', module.Wanted()),
        (
            '{"count": 2, "hosts": ["10.0.0.1", "10.0.0.2"], "node": "n1"}',
            module.Wanted(2, (ME, OTHER), "n1"),
        ),
        # Consul does not know one of the nodes: it may come back.
        ('{"count": 2, "hosts": ["10.0.0.1", ""], "node": "n1"}', module.Wanted(2, (), "n1")),
    ],
)
def test_what_is_not_known_for_sure_counts_as_unknown(
    clock: list[float], text: str, wanted: module.Wanted
) -> None:
    module.WANTED.write_text(text)
    assert module._wanted() == wanted
