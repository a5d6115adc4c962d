"""Operators' HTTP endpoints. Their URLs may hold tokens, so no error quotes them."""

from __future__ import annotations

import ssl
from urllib.parse import urlsplit

from bob.clients.consul import Consul
from bob.errors import Temporary, UsageError
from bob.keys import WEBHOOKS_KEY
from bob.monitoring import documents

HEARTBEAT, EVENTS = "heartbeat", "events"
TIMEOUT = 10.0
LONGEST_URL = 4096


class Undelivered(Temporary):
    """The endpoint has not accepted a request."""


def check(url: str) -> None:
    """Raise `UsageError` unless it is an HTTP URL."""
    try:
        parts = urlsplit(url)
        valid = parts.scheme in ("http", "https") and parts.hostname and parts.port != 0
    except ValueError:
        valid = False
    if not valid or len(url) > LONGEST_URL or not url.isprintable() or " " in url:
        raise UsageError("that is not an HTTP URL", cure="Write it like https://example.net/path")


def configure(consul: Consul, name: str, url: str) -> None:
    """Store a URL; "" turns the webhook off."""
    if url:
        check(url)
    documents.edit(consul, WEBHOOKS_KEY, lambda known: known.update({name: url}))


def url_of(consul: Consul, name: str) -> str:
    """Empty if the webhook is off."""
    return str(documents.read(consul, WEBHOOKS_KEY).get(name, ""))


def call(url: str, document: object = None) -> None:
    """POST a JSON document, or GET without one. Raises `Undelivered`."""
    import requests

    trusted = ssl.get_default_verify_paths().cafile  # includes the site's own CAs
    try:
        with requests.request(
            "GET" if document is None else "POST", url, json=document, timeout=TIMEOUT, stream=True,
            allow_redirects=document is None, verify=trusted or True,
        ) as response:  # fmt: skip
            if response.status_code >= 300:
                raise Undelivered(f"HTTP {response.status_code}")
    except requests.RequestException as error:
        raise Undelivered(type(error).__name__) from None
