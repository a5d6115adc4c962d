"""The check names, and the records that the daemons store in Consul for `bob doctor`.

health/nodes/<node>   the node's findings about itself
health/cluster        the findings about the cluster
health/leader         the lock held by the node that monitors the cluster
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass

from bob.daemon.check import STOPPED
from bob.keys import HEALTH, HEALTH_NODES
from healthcheck.findings import Finding

SCHEMA = "bob/health/1"
NODECHECK, CLUSTERCHECK = "nodecheck", "clustercheck"
EXPIRED = "TTL expired"  # Consul's output prefix for a check that was not updated in time
NODES = HEALTH_NODES
CLUSTER = f"{HEALTH}cluster"
LEADER = f"{HEALTH}leader"


def silent(output: str) -> bool:
    """Return whether a check's output shows that its daemon is down and its findings are stale."""
    return output.startswith(EXPIRED) or output == STOPPED


@dataclass(frozen=True, slots=True)
class Record:
    """A node's stored findings. `speaks` is false during the grace period after boot."""

    node: str
    speaks: bool
    findings: tuple[Finding, ...]


def dump(record: Record) -> bytes:
    """Serialise the record deterministically."""
    return json.dumps(
        {
            "schema": SCHEMA,
            "node": record.node,
            "speaks": record.speaks,
            "findings": [finding.as_json() for finding in record.findings],
        },
        indent=1,
    ).encode()


def parse(content: bytes) -> Record | None:
    """Parse the output of `dump`. Return None for anything else, such as a newer schema."""
    try:
        body = json.loads(content)
        if body["schema"] != SCHEMA:
            return None
        findings: Sequence[Finding] = [Finding.from_json(one) for one in body["findings"]]
        return Record(str(body["node"]), bool(body["speaks"]), tuple(findings))
    except (ValueError, KeyError, TypeError):
        return None
