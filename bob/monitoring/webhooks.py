"""Operators' HTTP endpoints. Their URLs may hold tokens, so no error quotes them."""

from __future__ import annotations

import re
import ssl
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import urlsplit

from bob.clients.consul import Consul
from bob.errors import Temporary, UsageError
from bob.keys import WEBHOOKS_KEY
from bob.monitoring import documents

HEARTBEAT, EVENTS = "heartbeat", "events"
TIMEOUT = 10.0
LONGEST_URL = 4096
NO_PROXY = r"([\w.:/-]+(,[\w.:/-]+)*)?"


class Undelivered(Temporary):
    """The endpoint has not accepted a request."""


@dataclass(frozen=True)
class Proxy:
    """The HTTP proxy for alerts. `no_proxy` is a comma-separated list of hosts that bypass it."""

    url: str = field(default="", repr=False)
    no_proxy: str = ""

    @classmethod
    def of(cls, document: Mapping[str, Any]) -> Proxy:
        """Read the proxy from the stored webhooks document."""
        return cls(document.get("proxy", ""), document.get("no_proxy", ""))

    def environment(self) -> dict[str, str]:
        """Return the environment variables that make a child process use the proxy."""
        variables = {"http_proxy": self.url, "https_proxy": self.url, "no_proxy": self.no_proxy}
        return variables if self.url else {}

    def proxies(self, url: str) -> dict[str, str]:
        """Return the `proxies` argument of `requests` for this URL."""
        from requests.utils import should_bypass_proxies

        if not self.url or should_bypass_proxies(url, self.no_proxy):
            return {}
        return {"http": self.url, "https": self.url}


DIRECT = Proxy()


def is_http(url: str) -> bool:
    """Whether `url` is an HTTP(S) URL with a host and a valid port."""
    try:
        parts = urlsplit(url)
        return parts.scheme in ("http", "https") and bool(parts.hostname) and parts.port != 0
    except ValueError:
        return False


def check(url: str) -> None:
    """Raise `UsageError` unless `url` is a valid HTTP(S) URL."""
    if not is_http(url) or len(url) > LONGEST_URL or not url.isprintable() or " " in url:
        raise UsageError("that is not an HTTP URL", cure="Write it like https://example.net/path")


def configure(consul: Consul, name: str, url: str) -> None:
    """Store a URL; "" turns the webhook off."""
    if url:
        check(url)
    documents.edit(consul, WEBHOOKS_KEY, lambda known: known.update({name: url}))


def url_of(consul: Consul, name: str) -> str:
    """Return a webhook's URL, or "" if it is off."""
    return str(documents.read(consul, WEBHOOKS_KEY).get(name, ""))


def configure_proxy(consul: Consul, proxy: Proxy) -> None:
    """Store the proxy; `DIRECT` turns it off."""
    if proxy.url:
        check(proxy.url)
    if not re.fullmatch(NO_PROXY, proxy.no_proxy) or len(proxy.no_proxy) > LONGEST_URL:
        raise UsageError(
            "that is not a list of hosts", cure="Write it like .example.net,chat,10.0.0.0/8"
        )
    stored = {"proxy": proxy.url, "no_proxy": proxy.no_proxy}
    documents.edit(consul, WEBHOOKS_KEY, lambda known: known.update(stored))


def proxy_of(consul: Consul) -> Proxy:
    """Return the stored proxy, or `DIRECT`."""
    return Proxy.of(documents.read(consul, WEBHOOKS_KEY))


def call(url: str, document: object = None, proxy: Proxy = DIRECT) -> None:
    """POST a JSON document, or GET without one. Raises `Undelivered`."""
    import requests

    trusted = ssl.get_default_verify_paths().cafile  # includes the site's own CAs
    try:
        with requests.request(
            "GET" if document is None else "POST",
            url,
            json=document,
            timeout=TIMEOUT,
            stream=True,
            allow_redirects=document is None,
            verify=trusted or True,
            proxies=proxy.proxies(url),
        ) as response:
            if response.status_code >= 300:
                raise Undelivered(f"HTTP {response.status_code}")
    except requests.RequestException as error:
        raise Undelivered(type(error).__name__) from None
