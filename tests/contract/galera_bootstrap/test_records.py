"""The record of a database's node in a real Consul, without a database."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from bob.clients.consul import Consul, KvEntry
from bob.waiting import wait_for
from galera_bootstrap.facts import Data, NodeFacts, Position, Server
from galera_bootstrap.node import Supervisor
from galera_bootstrap.settings import Settings
from sidecars.runtime.consul import Unreachable

KEY = "galera/c1/nodes/n1"
CLUSTER = "11111111-1111-1111-1111-111111111111"


class Database:
    """It runs, and says what it is told to."""

    def __init__(self) -> None:
        self.written = 5

    def observe(self) -> NodeFacts:
        place = Position(CLUSTER, self.written)
        return NodeFacts(Server.CUT_OFF, Data.WHOLE, place, epoch=1, group=("n1",))


@pytest.fixture
def program(plain_consul: tuple[Consul, int], tmp_path: Path) -> Iterator[Supervisor]:
    consul, port = plain_consul
    token = tmp_path / "token"
    token.write_text(consul.http._headers["X-Consul-Token"])
    made = Supervisor(
        Settings(
            name="n1", members={"n1": "127.0.0.1"}, cluster="c1", token=token,
            consul=f"http://127.0.0.1:{port}", folder=tmp_path, aside=tmp_path, port=1,
            health_port=1, databases=tmp_path / "databases.sql", cache=128, patience=0,
            certificate=tmp_path / "peer.pem", ca=tmp_path / "peer-ca.pem",
        )
    )  # fmt: skip
    made._database = Database()  # type: ignore[assignment]
    made._session.start()
    wait_for(lambda: made._session.id, what="a session", deadline=20)
    yield made
    made._session.end()


def test_the_record_is_written_when_it_is_new_and_again_when_its_session_was_lost(
    program: Supervisor, plain_consul: tuple[Consul, int]
) -> None:
    consul = plain_consul[0]

    def record() -> KvEntry:
        entry = consul.kv.get(KEY)
        assert entry is not None
        return entry

    program.round()
    first = record()
    program.round()
    assert record().modify_index == first.modify_index
    program._database.written = 6  # type: ignore[attr-defined]
    program.round()
    assert record().modify_index > first.modify_index

    program._consul.call("PUT", f"session/destroy/{first.session}")
    assert consul.kv.get(KEY) is None
    with pytest.raises(Unreachable):  # nobody vouches for this node until it has a new one
        program.round()
    wait_for(lambda: program._session.id != first.session, what="a new session", deadline=20)
    program.round()
    assert record().session == program._session.id
