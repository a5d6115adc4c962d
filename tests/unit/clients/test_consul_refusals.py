"""Which of Consul's refusals are final, and which come from a server that is starting."""

import pytest

from bob.clients.consul import BARRIER, Consul
from bob.clients.http import Answer, Refused, Unreachable

UNKNOWN, DENIED = (403, b"rpc error making call: ACL not found"), (403, b"Permission denied")
CAUGHT_UP, NO_LEADER = (200, b"[]"), (500, b"No cluster leader")


@pytest.mark.parametrize(
    ("path", "answer", "barrier", "expected"),
    [
        ("/v1/txn", UNKNOWN, CAUGHT_UP, Unreachable),
        ("/v1/txn", UNKNOWN, NO_LEADER, Unreachable),
        ("/v1/txn", UNKNOWN, UNKNOWN, Refused),
        ("/v1/txn", DENIED, CAUGHT_UP, Refused),
        ("/v1/agent/join/n2", UNKNOWN, CAUGHT_UP, Unreachable),
        ("/v1/agent/join/n2", UNKNOWN, NO_LEADER, Refused),
        ("/v1/acl/token/gone", UNKNOWN, CAUGHT_UP, Refused),
    ],
)
def test_a_refusal_is_retryable_if_the_token_may_be_valid(
    monkeypatch, path, answer, barrier, expected
):
    def attempt(address, method, asked, *_):
        return Answer(asked, *(barrier if asked == BARRIER else answer), 0)

    http = Consul("http://127.0.0.1:1", "token").http
    monkeypatch.setattr(http, "_attempt", attempt)
    with pytest.raises(expected, match=f"{path}: 403") as error:
        http.request("PUT", path)
    assert expected is Refused or not error.value.sent
