"""py-consul and python-nomad know the calls; what they are sent with is ours."""

from __future__ import annotations

import json
import subprocess
import sys
from typing import Any

import pytest

from bob.clients.consul import Consul
from bob.clients.http import Answer, Http, Refused
from bob.clients.nomad import Nomad
from bob.errors import Permanent

ENVIRONMENT = (
    "CONSUL_HTTP_ADDR", "CONSUL_HTTP_TOKEN", "NOMAD_ADDR", "NOMAD_TOKEN", "NOMAD_REGION",
    "NOMAD_NAMESPACE",
)  # fmt: skip


@pytest.fixture
def asked(monkeypatch: pytest.MonkeyPatch) -> list[tuple[Any, ...]]:
    """What was sent; whoever reads finds nothing, and each change is done."""
    seen: list[tuple[Any, ...]] = []

    def request(
        self: Http, method: str, path: str, *, params: Any = None, body: Any = None, **_: Any
    ) -> Answer:
        seen.append((self.address, method, path, dict(params or {}), body))
        return Answer(path, 200, b"null" if method == "GET" else b"true", 0)

    monkeypatch.setattr(Http, "request", request)
    return seen


def test_the_environment_of_whoever_runs_bob_does_not_count(
    asked: list[tuple[Any, ...]], monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ENVIRONMENT:
        monkeypatch.setenv(name, "strange")
    Consul("http://127.0.0.1:1").catalog.deregister("n1")
    Nomad("http://127.0.0.1:2").nodes.purge("n1")
    Nomad("http://127.0.0.1:2").jobs.get("web")
    assert "strange" not in str(asked)
    assert [address for address, *_ in asked] == ["http://127.0.0.1:1", *["http://127.0.0.1:2"] * 2]


def test_an_id_is_one_part_of_the_address(asked: list[tuple[Any, ...]]) -> None:
    Nomad("http://127.0.0.1:1").jobs.get("no/such job")
    assert asked[0][2] == "/v1/job/no%2Fsuch%20job"


def test_a_refused_transaction_tells_why(monkeypatch: pytest.MonkeyPatch) -> None:
    """The library makes an exception of it."""
    body = json.dumps({"Results": None, "Errors": [{"OpIndex": 1, "What": "index is stale"}]})

    def request(*_: Any, accept: Any, **__: Any) -> Answer:
        assert 409 in accept
        return Answer("PUT /v1/txn", 409, body.encode(), 0)

    monkeypatch.setattr(Http, "request", request)
    result = Consul("http://127.0.0.1:1").txn().set("a", "1").cas("b", "2", 3).commit()
    assert (result.ok, result.failed, result.errors) == (False, (1,), ("index is stale",))


def test_an_answer_of_something_else_is_told_as_such(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Http, "request", lambda *_, **__: Answer("GET x", 200, b"<html>", 0))
    with pytest.raises(Permanent, match="not a Consul response: b'<html>'"):
        Consul("http://127.0.0.1:1").kv.get("a")
    with pytest.raises(Permanent, match="not JSON"):
        Nomad("http://127.0.0.1:1").jobs.get("a")


def test_a_refusal_stays_ours(monkeypatch: pytest.MonkeyPatch) -> None:
    def request(*_: Any, **__: Any) -> Answer:
        raise Refused("403 Permission denied", status=403)

    monkeypatch.setattr(Http, "request", request)
    with pytest.raises(Refused):
        Consul("http://127.0.0.1:1").agent.members()
    with pytest.raises(Refused):
        Nomad("http://127.0.0.1:1").nodes.purge("n1")


def test_small_daemons_do_without_requests() -> None:
    """It takes 9 MB in each of them."""
    code = """
import sys
from bob.clients.consul import Consul
from bob.clients.http import Unreachable
from bob.clients.nomad import Nomad
for ask in (
    Consul("http://127.0.0.1:1").agent.members,
    Consul("http://127.0.0.1:1").txn().set("a", "1").commit,
    Nomad("http://127.0.0.1:1").state.job_states,
    Nomad("http://127.0.0.1:1").leader,
):
    try:
        ask()
    except Unreachable:
        continue
    raise SystemExit("somebody answered")
print(*({"requests", "urllib3", "nomad", "tarfile"} & set(sys.modules)))
"""
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout.strip() == ""
