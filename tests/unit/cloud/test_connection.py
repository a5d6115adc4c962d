"""The way to OpenStack's services: what is asked again, and what a silence means."""

from __future__ import annotations

import socket
from typing import Any

import pytest
from keystoneauth1.exceptions import ConnectFailure, ConnectTimeout

from bob.cloud import connection
from bob.errors import Temporary
from tests.fakes.fake_openstack import FakeOpenStack, serving


@pytest.mark.parametrize(("status", "times"), [(503, 3), (504, 1)])
def test_what_somebody_may_have_taken_is_not_asked_for_again(
    status: int, times: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(connection, "TRIES", 2)
    monkeypatch.setattr(connection, "PAUSE_SECONDS", 0.01)
    with (
        serving(FakeOpenStack(refuse={"servers": (status, {})})) as cloud,
        pytest.raises(Temporary),
        connection.connected(cloud.login) as client,
    ):
        client.compute.create_server(name="vm1")
    assert cloud.asked == [("POST", "servers")] * times


def test_keystone_that_nobody_reaches_is_away_and_not_at_a_wrong_address(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(connection, "PAUSE_SECONDS", 0.01)
    with socket.socket() as closed:  # nobody listens there
        closed.bind(("127.0.0.1", 0))
        nowhere = FakeOpenStack(url=f"http://127.0.0.1:{closed.getsockname()[1]}")
        with (
            pytest.raises(Temporary, match=r"Keystone is not responding: .*refused") as told,
            connection.connected(nowhere.login),
        ):
            pass
    assert "auth_url" not in str(told.value)


def test_keystone_that_is_not_at_the_entry_yet_is_waited_for(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(connection, "PAUSE_SECONDS", 0.01)
    monkeypatch.setattr(connection, "TRIES", 6000)  # a minute, also on a busy machine
    made = FakeOpenStack()
    answer, early = made.answer, [404] * 3

    def late(method: str, path: str, *rest: Any) -> tuple[int, Any]:
        return (early.pop(), {}) if early else answer(method, path, *rest)

    monkeypatch.setattr(made, "answer", late)
    with serving(made), connection.connected(made.login) as client:
        assert client.session.get_token()
    assert not early


@pytest.mark.parametrize(("error", "again"), [(ConnectFailure, True), (ConnectTimeout, False)])
def test_who_is_away_is_asked_again_and_who_is_silent_is_not(
    error: type[Exception], again: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    asked: list[str] = []

    def lost(session: object, url: str, *_: object, **__: object) -> None:
        asked.append(url)
        raise error("no answer")

    monkeypatch.setattr(connection, "TRIES", 100)
    monkeypatch.setattr(connection, "PAUSE_SECONDS", 0.01)
    monkeypatch.setattr(connection.Session, "request", lost)
    with pytest.raises(error):
        connection.PatientSession().get("http://127.0.0.1/")
    assert (len(asked) > 1) == again
