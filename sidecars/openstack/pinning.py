"""Makes `requests` trust a server by its certificate's fingerprint, as BMCs are self-signed."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any
from urllib.parse import urlsplit

from requests.adapters import HTTPAdapter


def place_of(url: str) -> tuple[str, int]:
    """Return the host and port of an HTTPS URL."""
    parts = urlsplit(url)
    return parts.hostname or "", parts.port or 443


def install(pins: Mapping[tuple[str, int], str]) -> None:
    """Check the servers in `pins` by their SHA-256 instead of a CA. It may change later."""
    adapter: Any = HTTPAdapter
    send, configure = adapter.send, adapter.cert_verify

    def send_pinned(self: Any, request: Any, **options: Any) -> Any:
        if pins.get(place_of(request.url)):
            options["verify"] = False
        return send(self, request, **options)

    def configure_pinned(self: Any, pool: Any, url: str, verify: Any, cert: Any) -> None:
        configure(self, pool, url, verify, cert)
        if pin := pins.get(place_of(url)):
            pool.assert_fingerprint = pin

    adapter.send, adapter.cert_verify = send_pinned, configure_pinned
