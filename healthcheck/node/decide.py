"""Turns node facts into findings. Pure: no I/O, no clock."""

from __future__ import annotations

from collections.abc import Iterator

from healthcheck.findings import Finding, Level
from healthcheck.node import judge_host, judge_networks, judge_storage
from healthcheck.node.facts import NodeFacts


def decide(facts: NodeFacts) -> tuple[Finding, ...]:
    """Return all findings about this node, networks first."""
    return (
        *judge_networks.judge(facts),
        *judge_storage.judge(facts),
        *judge_host.judge(facts),
        *_blind(facts),
    )


def _blind(facts: NodeFacts) -> Iterator[Finding]:
    """Warn about each probe without a result, since unchecked does not mean healthy."""
    for probe, why in facts.missing.items():
        yield Finding(
            Level.WARNING,
            probe,
            f"cannot be checked: {why}",
            "See journalctl -u healthcheck on this node.",
        )
