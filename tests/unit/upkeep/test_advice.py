"""What `bob doctor` says about HTTPS and the firewall."""

from __future__ import annotations

from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from bob.firewall.policy import Policy
from bob.upkeep.advice import Security, decide
from healthcheck.findings import Level

NOW = datetime(2027, 1, 1, tzinfo=UTC)
POLICY = Policy(enabled=True, nodes={}, networks=(), trusted=(), closed=(), public=(), ssh_port=22)


def test_a_closed_cluster_gets_no_advice():
    assert list(decide(Security(POLICY, own_until=NOW + timedelta(days=30)), NOW)) == []


@pytest.mark.parametrize(
    ("found", "level", "words"),
    [
        (Security(POLICY, plain_http=True), Level.NOTE, "plain_http=false"),
        (Security(POLICY, ("nova",), plain_http=True), Level.NOTE, "bob deploy nova"),
        (Security(replace(POLICY, legacy=("redis",))), Level.NOTE, "clients: trusted"),
        (Security(replace(POLICY, enabled=False)), Level.NOTE, "enabled: false"),
        (Security(POLICY, own_until=NOW + timedelta(days=5)), Level.WARNING, "2027-01-06"),
        (Security(POLICY, own_until=NOW - timedelta(days=1)), Level.CRITICAL, "expired"),
    ],
)
def test_it_names_the_next_step(found, level, words):
    (finding,) = decide(found, NOW)
    assert finding.level is level
    assert words in repr(finding)
