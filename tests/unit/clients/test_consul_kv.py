"""The rules of blocking reads."""

from __future__ import annotations

from typing import Any

import pytest

from bob.clients.consul import Txn
from bob.clients.consul.kv import Kv, next_index
from bob.clients.http import Answer, Http
from bob.errors import Permanent


@pytest.mark.parametrize(
    ("asked", "answered", "next_one"),
    [
        (0, 7, 7),  # the first read
        (7, 9, 9),  # something changed
        (7, 7, 7),  # nothing changed
        (9, 7, 0),  # the index went back (snapshot restored): start again
        (0, 0, 1),  # an index is never 0, else the next read would not block
    ],
)
def test_the_next_index(asked: int, answered: int, next_one: int) -> None:
    assert next_index(asked, answered) == next_one


class Servers(Http):
    """Any server answers a stale read, from a state of its own; the leader every other one."""

    def __init__(self, leader: int, other: int) -> None:
        super().__init__(["http://127.0.0.1:1"], {}, None, 1.0, "X-Consul-Index")
        self.leader, self.other = leader, other
        self.asked: list[dict[str, object]] = []

    def request(self, method: str, path: str, **options: Any) -> Answer:
        params = options["params"]
        self.asked.append(params)
        return Answer("GET", 404, b"", self.other if "stale" in params else self.leader)


def test_a_blocking_read_does_not_hang_with_a_lost_leader() -> None:
    servers = Servers(leader=9, other=9)
    assert Kv(servers).read("a", index=7).index == 9
    assert ["stale" in params for params in servers.asked] == [True]


def test_nobody_is_told_what_is_older_than_he_knows() -> None:
    servers = Servers(leader=8, other=6)
    assert Kv(servers).read_all("a/", index=7).index == 8
    assert ["index" in params for params in servers.asked] == [True, False]


def test_a_transaction_beyond_the_limit_is_not_sent() -> None:
    txn = Txn(Http(["http://127.0.0.1:1"], {}, None, 1.0, "X-Consul-Index"))
    for number in range(129):
        txn.set(f"key/{number}", "")
    with pytest.raises(ValueError, match="129 operations in one transaction; the limit is 128"):
        txn.commit()


def test_values_that_are_too_large_together_are_not_sent() -> None:
    txn = Txn(Http(["http://127.0.0.1:1"], {}, None, 1.0, "X-Consul-Index"))
    for number in range(4):
        txn.set(f"key/{number}", "x" * 100 * 1024)
    with pytest.raises(Permanent, match="533 KiB in one transaction; Consul's limit is 512 KiB"):
        txn.commit()
