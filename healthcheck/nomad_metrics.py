"""Scrapes the local Nomad agent, which frees expired Prometheus series only during a scrape.

Its series are labelled by job and allocation, and each backup runs jobs with new names. Without a
scraper, the leader would keep all of them until its restart.
"""

from __future__ import annotations

from urllib.parse import urlsplit

from bob.daemon.parts import Works, repeated
from healthcheck.supervision import pings
from healthcheck.supervision.daemons import LOOPBACK

SECONDS = 600.0
REQUEST = pings.get("/v1/metrics?format=prometheus")


def works(nomad: str) -> Works:
    """Return the worker for the agent at this URL. It discards the response, and any error."""
    scrape = pings.tcp(LOOPBACK, urlsplit(nomad).port or 0, REQUEST, tls=True)
    return repeated("nomad metrics", lambda: scrape(0), SECONDS, expected=())
