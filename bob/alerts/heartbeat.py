"""A dead man's switch: calls an external URL for as long as alerting works."""

from __future__ import annotations

import time

from bob.clients.consul import Consul
from bob.errors import Temporary
from bob.monitoring import documents, webhooks
from healthcheck.findings import Finding, Level

STUCK_SECONDS = 180.0


def beat(consul: Consul, succeeded: float) -> None:
    """Call the heartbeat URL unless alerting is stuck, and report a failed call as a finding.

    `succeeded` is the monotonic time of the last successful alerting cycle.
    """
    finding, url = None, webhooks.url_of(consul, webhooks.HEARTBEAT)
    try:
        if url and time.monotonic() - succeeded < STUCK_SECONDS:
            webhooks.call(url, proxy=webhooks.proxy_of(consul))
    except Temporary as error:
        cure = "Check the URL, or: bob alert heartbeat --off"
        finding = Finding(Level.WARNING, "heartbeat", f"is not delivered: {error}", cure)
    documents.report(consul, webhooks.HEARTBEAT, finding)
