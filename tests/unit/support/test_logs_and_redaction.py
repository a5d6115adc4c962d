import json

import pytest

from bob.errors import UsageError
from bob.support import journals
from bob.support.redaction import Redactor


@pytest.mark.parametrize(
    "text",
    ["password=s3cr3t", '{"auth_token": "s3cr3t s3cr3t"}', "rabbit://nova:s3cr3t@host",
     "GET /?path=%3Ftoken%3Ds3cr3t", "gAAAAAs3cr3t" + "x" * 40, "X-Consul-Token: s3cr3t",
     "-----BEGIN PRIVATE KEY-----\ns3cr3t\n-----END PRIVATE KEY-----", "'adminPass': 's3cr3t'",
     "it is known/s3cr3t", "known%2Fs3cr3t", "bare-s3cr3t"],
)  # fmt: skip
def test_secrets_are_redacted_and_json_stays_valid(text):
    redact = Redactor(['{"cluster": "production", "a": [{"b": "known/s3cr3t"}]}', "bare-s3cr3t"])
    assert "s3cr3t" not in redact(text)
    found = json.loads(redact(json.dumps({"text": text, "name": "production", "ssh_key": None})))
    assert "s3cr3t" not in found["text"]
    assert found["name"] == "production"


def test_a_log_line_cannot_control_the_terminal_or_pass_for_another():
    fields = {"__REALTIME_TIMESTAMP": "1500000", "SYSLOG_IDENTIFIER": "app"}
    (entry,) = journals.parse("n1", [json.dumps(fields | {"MESSAGE": list(b"\x1b[2Ja\nb")})])
    assert str(entry) == "1970-01-01T00:00:01.500000Z n1 app: ?[2Ja\n  b"


def test_since():
    assert journals.parse_since("2d", 200_000) == 27_200
    assert journals.parse_since("1970-01-02 00:01", 0) == 86_460
    with pytest.raises(UsageError, match="--since"):
        journals.parse_since("lately", 0)
