"""Keystone's WSGI application. A client that logs in by plain HTTP gets a catalog of HTTP URLs.

Such a client has no CA for the HTTPS endpoints, so it would fail after its login.
"""

from __future__ import annotations

import runpy
from collections.abc import Callable, Iterable
from pathlib import Path
from wsgiref.types import StartResponse, WSGIApplication, WSGIEnvironment

URLS = Path("/local/plain-urls")  # each line: an HTTPS base URL, and its plain counterpart
WITH_CATALOG = ("/v3/auth/tokens", "/v3/auth/catalog")


def with_plain_catalog(keystone: WSGIApplication, urls: Path) -> WSGIApplication:
    """Keystone behind that filter."""

    def filtered(request: WSGIEnvironment, start: StartResponse) -> Iterable[bytes]:
        plain = request.get("HTTP_X_FORWARDED_PROTO") == "http"
        if not plain or request["PATH_INFO"].rstrip("/") not in WITH_CATALOG:
            return keystone(request, start)
        status, headers, body = _answer(keystone, request)
        for line in urls.read_bytes().splitlines():
            secure, _, other = line.partition(b" ")
            if other:
                body = body.replace(b'"%s/' % secure, b'"%s/' % other)
        kept = [each for each in headers if each[0].lower() != "content-length"]
        start(status, [*kept, ("Content-Length", str(len(body)))])
        return [body]

    return filtered


def _answer(
    keystone: WSGIApplication, request: WSGIEnvironment
) -> tuple[str, list[tuple[str, str]], bytes]:
    heads: list[tuple[str, list[tuple[str, str]]]] = []
    parts: list[bytes] = []

    def start(status: str, headers: list[tuple[str, str]], _: object = None) -> Callable[..., None]:
        heads.append((status, headers))
        return parts.append

    body = keystone(request, start)
    try:
        parts += body
    finally:
        getattr(body, "close", lambda: None)()
    return *heads[-1], b"".join(parts)


if __name__.startswith("uwsgi_file"):
    application = with_plain_catalog(
        runpy.run_path("/usr/bin/keystone-wsgi-public")["application"], URLS
    )
