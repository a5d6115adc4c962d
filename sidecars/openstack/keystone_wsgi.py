"""Keystone's WSGI application, with a coherent cache, a catalog for plain HTTP and Bob's calls."""

from __future__ import annotations

import io
import json
import os
import runpy
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Any
from wsgiref.types import StartResponse, WSGIApplication, WSGIEnvironment

from sidecars.openstack import (
    keystone_extension,
    keystone_ldap,
    keystone_logins,
    keystone_passwords,
)
from sidecars.openstack.keystone_cache import Cache, Generation, is_change

VERSIONS = ("", "/v3")  # used by health checks, so they must not need the database
URLS = Path("/local/plain-urls")  # each line: an HTTPS base URL, and its plain counterpart
WITH_CATALOG = ("/v3/auth/tokens", "/v3/auth/catalog")


def fingerprint(shared: Generation, config: Any) -> object:
    """Return a value that changes with the database and with the Fernet keys.

    With an external user directory it differs on every call, as changes there cannot be detected.
    """
    if config.identity.driver == "sql" and not config.identity.domain_specific_drivers_enabled:
        with suppress(OSError):
            keys = Path(config.fernet_tokens.key_repository).iterdir()
            return shared.checksums(), {each.read_bytes() for each in keys}
    return object()


def with_cache(
    keystone: WSGIApplication, cache: Cache, shared: Generation, config: Any
) -> WSGIApplication:
    """Validate the cache before each request, and invalidate all workers' caches after a change."""

    def coherent(request: WSGIEnvironment, start: StartResponse) -> Iterable[bytes]:
        method, path = request["REQUEST_METHOD"], request["PATH_INFO"]
        if path.rstrip("/") not in VERSIONS:
            cache.validate(shared.read(), lambda: fingerprint(shared, config))
        status, headers, body = _answer(keystone, request)
        if is_change(method, path, int(status[:3])):
            shared.advance()
        start(status, headers)
        return [body]

    return coherent


def with_plain_catalog(keystone: WSGIApplication, urls: Path) -> WSGIApplication:
    """Give a client that logs in by plain HTTP a catalog of HTTP URLs: it has no CA for HTTPS."""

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


def with_directories(
    keystone: WSGIApplication, cache: Cache, shared: Generation, config: Any
) -> WSGIApplication:
    """Turn on domain-specific drivers once a domain has a directory.

    They make Keystone list the users of only one domain at a time, and shorten its cache.
    """
    checked = "directories"

    def enabling(request: WSGIEnvironment, start: StartResponse) -> Iterable[bytes]:
        known = config.identity.domain_specific_drivers_enabled or checked in cache.entries
        if not known and request["PATH_INFO"].rstrip("/") not in VERSIONS:
            cache.entries[checked] = True
            if shared.has_directories():
                keystone_ldap.install()
                config.set_override("domain_configurations_from_database", True, "identity")
                config.set_override("domain_specific_drivers_enabled", True, "identity")
        return keystone(request, start)

    return enabling


def with_extension(keystone: WSGIApplication) -> WSGIApplication:
    """Serve the calls of `keystone_extension` to admins."""

    def respond(request: WSGIEnvironment) -> tuple[str, object]:
        validation = {
            "REQUEST_METHOD": "GET",
            "PATH_INFO": "/v3/auth/tokens",
            "QUERY_STRING": "nocatalog",
            "CONTENT_LENGTH": "0",
            "HTTP_X_SUBJECT_TOKEN": request.get("HTTP_X_AUTH_TOKEN", ""),
            "wsgi.input": io.BytesIO(),
        }
        status, _, body = _answer(keystone, request | validation)
        if not status.startswith("200"):
            return status, {}
        token = json.loads(body)["token"]
        if "password" not in token["methods"] or all(
            e["name"] != "admin" for e in token.get("roles", ())
        ):
            return "403 Forbidden", {}
        given = json.loads(request["wsgi.input"].read())
        return "200 OK", keystone_extension.call(request["PATH_INFO"], given)

    def extended(request: WSGIEnvironment, start: StartResponse) -> Iterable[bytes]:
        try:
            if (
                request["REQUEST_METHOD"] != "POST"
                or request["PATH_INFO"] not in keystone_extension.CALLS
            ):
                return keystone(request, start)
            status, document = respond(request)
        finally:
            keystone_ldap.CONNECTIONS.end_request()
        body = json.dumps(document).encode()
        start(status, [("Content-Type", "application/json"), ("Content-Length", str(len(body)))])
        return [body]

    return extended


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


def load() -> WSGIApplication:
    """Load Keystone, and wrap it."""
    from oslo_config import cfg

    cache = Cache()
    cache.install()
    keystone = runpy.run_path("/usr/bin/keystone-wsgi-public")["application"]
    keystone_passwords.install()
    shared = Generation(cfg.CONF.database.connection)
    if not os.environ.get("BOB_ROLES"):
        return with_plain_catalog(with_cache(keystone, cache, shared, cfg.CONF), URLS)
    from keystone.resource.core import DomainConfigManager

    DomainConfigManager.whitelisted_options["ldap"].append("group_ad_nesting")
    keystone_logins.install(cache.entries)
    keystone = with_directories(keystone, cache, shared, cfg.CONF)
    return with_plain_catalog(with_extension(with_cache(keystone, cache, shared, cfg.CONF)), URLS)


if __name__.startswith("uwsgi_file"):
    application = load()
