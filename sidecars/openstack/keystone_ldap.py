"""Keystone's connections to directories, with a CA for each, timeouts and a circuit breaker.

Keystone's own handler trusts one CA file per process, and a hung directory would block all its
workers, including those that the operator and compute HA need.
"""

from __future__ import annotations

import os
import re
import socket
import ssl
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import Future
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any, TypeVar
from urllib.parse import urlsplit

from sidecars.runtime.log import LOG

T = TypeVar("T")
CONNECT_SECONDS, ANSWER_SECONDS, REQUEST_SECONDS, SKIP_SECONDS = 3.0, 8.0, 15.0, 30.0
PAGE, SHOWN = 500, 10
PEM = "-----BEGIN"
SYSTEM_CAS = "/etc/ssl/certs/ca-certificates.crt"
IN_CHAIN = "1.2.840.113556.1.4.1941"  # Active Directory's matching rule for nested groups
START_TLS = b"\x30\x1d\x02\x01\x01\x77\x18\x80\x161.3.6.1.4.1.1466.20037"


def within(seconds: float, work: Callable[[], T]) -> T:
    """Run `work` in a thread, and abandon it after a `TimeoutError`.

    No option of libldap limits a DNS lookup or a TLS handshake (measured with 2.6.10).
    """
    result: Future[T] = Future()

    def run() -> None:
        try:
            result.set_result(work())
        except Exception as error:
            result.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return result.result(seconds)


@dataclass(frozen=True)
class Bind:
    """A login to one server. `ca` is PEM text or a file's path."""

    url: str
    ca: str
    start_tls: bool
    user: str = ""
    password: str = field(default="", repr=False)

    @property
    def pem(self) -> str:
        """The trusted certificates."""
        return self.ca if PEM in self.ca else Path(self.ca or SYSTEM_CAS).read_text()

    def open(self) -> Any:
        """Connect and bind. Raises `ldap.LDAPError`."""
        import ldap

        connection = ldap.initialize(self.url)
        connection.timeout = ANSWER_SECONDS
        with os.fdopen(os.memfd_create("ca"), "w") as file:
            file.write(self.pem)
            file.flush()
            for option, value in (
                (ldap.OPT_NETWORK_TIMEOUT, CONNECT_SECONDS),
                (ldap.OPT_TIMEOUT, ANSWER_SECONDS),
                (ldap.OPT_X_KEEPALIVE_IDLE, 60),
                (ldap.OPT_REFERRALS, 0),
                (ldap.OPT_X_TLS_REQUIRE_CERT, ldap.OPT_X_TLS_DEMAND),
                (ldap.OPT_X_TLS_CACERTFILE, f"/proc/self/fd/{file.fileno()}"),
                (ldap.OPT_X_TLS_NEWCTX, 0),
            ):
                connection.set_option(option, value)
        if self.start_tls:
            connection.start_tls_s()
        connection.simple_bind_s(self.user, self.password)
        return connection

    def certificate_expiry(self) -> float:
        """Verify the server's certificate. Raises `OSError`, with the reason that libldap omits."""
        url, context = urlsplit(self.url), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(cadata=self.pem)
        address = url.hostname, url.port or (389 if self.start_tls else 636)
        with socket.create_connection(address, CONNECT_SECONDS) as plain:
            if self.start_tls:
                plain.sendall(START_TLS)
                plain.recv(4096)
            with context.wrap_socket(plain, server_hostname=url.hostname) as secure:
                return ssl.cert_time_to_seconds(str((secure.getpeercert() or {})["notAfter"]))


class Connections:
    """The connections of one worker's current request, and the servers that it skips."""

    def __init__(self) -> None:
        self._open: dict[Bind, Any] = {}
        self._skipped: dict[str, float] = {}
        self._spent = 0.0

    def end_request(self) -> None:
        """Close all connections: a firewall would silently drop idle ones."""
        self._open.clear()
        self._spent = 0.0

    def call(self, binds: list[Bind], work: Callable[[Any], Any]) -> Any:
        """Run `work` on the first server that responds. Raises Keystone's connection error."""
        import ldap
        from keystone import exception

        faults = (
            OSError,
            ldap.SERVER_DOWN,
            ldap.TIMEOUT,
            ldap.CONNECT_ERROR,
            ldap.UNAVAILABLE,
            ldap.BUSY,
        )
        for bind in sorted(binds, key=lambda each: each not in self._open):
            if time.monotonic() < self._skipped.get(bind.url, 0) or self._spent > REQUEST_SECONDS:
                continue
            try:
                with self._timed():
                    self._open[bind] = self._open.get(bind) or self._connect(bind)
                    return within(ANSWER_SECONDS, partial(work, self._open[bind]))
            except faults as error:
                if bind not in self._open and any(each.url == bind.url for each in self._open):
                    break  # only this user's bind is slow: servers delay wrong passwords
                LOG.warning("skipping %s for %d s: %r", bind.url, SKIP_SECONDS, error)
                self._skipped[bind.url] = time.monotonic() + SKIP_SECONDS
        raise exception.LDAPServerConnectionError(url=binds[0].url)

    def _connect(self, bind: Bind) -> Any:
        if bind.url in self._skipped:  # this test leaves no thread behind if it still hangs
            within(CONNECT_SECONDS, bind.certificate_expiry)
            del self._skipped[bind.url]
        return within(CONNECT_SECONDS, bind.open)

    @contextmanager
    def _timed(self) -> Iterator[None]:
        began = time.monotonic()
        try:
            yield
        finally:
            self._spent += time.monotonic() - began


CONNECTIONS = Connections()


class Handler:
    """The read-only part of Keystone's `LDAPHandler`."""

    def connect(
        self, url: str, page: int, aliases: object, tls: bool, ca: str | None, *_: Any, **__: Any
    ) -> None:
        urls = re.split(r"[\s,]+", url)
        self._binds = [Bind(each, ca or "", tls) for each in urls]

    def simple_bind_s(self, who: str = "", cred: str = "", **_: object) -> None:
        self._binds = [replace(each, user=who, password=cred) for each in self._binds]
        CONNECTIONS.call(self._binds, bool)

    def unbind_s(self) -> None:
        """Keep the connection until the request ends."""

    def search_s(self, *given: Any) -> Any:
        return CONNECTIONS.call(self._binds, lambda it: it.search_s(*given))

    def search_ext(self, *given: Any, **named: Any) -> Any:
        """Return the result in place of a message id, so that a failover repeats both halves."""
        return CONNECTIONS.call(self._binds, lambda it: it.result3(it.search_ext(*given, **named)))

    def result3(self, result: Any, *_: object) -> Any:
        return result


def search(options: Mapping[str, Any], base: str, query: str, wanted: list[str]) -> dict[str, Any]:
    """Count the matching entries and return the first ones, or the `stage` and its `error`.

    `options` are Keystone's, with one URL. Without a `query`, only the entry `base` is read.
    """
    import ldap

    bind = Bind(*(options[key] for key in ("url", "tls_cacertfile", "use_tls", "user", "password")))
    stage = "connection"
    try:
        expires, stage = within(CONNECT_SECONDS, bind.certificate_expiry), "bind"
        connection, stage = within(CONNECT_SECONDS, bind.open), "search"
        count = partial(_counted, connection, base, query, wanted)
        return {"expires": expires, **within(2 * ANSWER_SECONDS, count)}
    except ssl.SSLCertVerificationError as error:
        return {"stage": "certificate", "error": error.verify_message}
    except ssl.SSLError as error:
        return {"stage": "TLS handshake", "error": error.reason or str(error)}
    except (OSError, ValueError) as error:
        reason = "timed out" if isinstance(error, TimeoutError) else getattr(error, "strerror", "")
        return {"stage": stage, "error": reason or str(error)}
    except ldap.LDAPError as error:
        return {"stage": stage, "error": error.args[0]["desc"] if error.args else "timed out"}


def _counted(connection: Any, base: str, query: str, wanted: list[str]) -> dict[str, Any]:
    import ldap
    from ldap.controls import SimplePagedResultsControl

    scope = ldap.SCOPE_SUBTREE if query else ldap.SCOPE_BASE
    paging = SimplePagedResultsControl(False, PAGE, "")
    first, count, whole, end = list[Any](), 0, False, time.monotonic() + ANSWER_SECONDS
    with suppress(ldap.SIZELIMIT_EXCEEDED):  # logins work regardless
        while not whole and time.monotonic() < end:
            message = connection.search_ext(base, scope, query or None, wanted, 0, [paging])
            while (result := connection.result3(message, all=0))[0] != ldap.RES_SEARCH_RESULT:
                entries = [values for dn, values in result[1] if dn is not None]
                count, first = count + len(entries), (first + entries)[:SHOWN]
            paging.cookie = next((each.cookie for each in result[3] if hasattr(each, "cookie")), "")
            whole = not paging.cookie
    shown = [
        {key.lower(): [v.decode(errors="replace") for v in values] for key, values in each.items()}
        for each in first
    ]
    return {"count": count, "whole": whole, "entries": shown}


def install() -> None:
    """Patch Keystone. Call this once, before it uses a directory."""
    from keystone.api.validation import validators
    from keystone.identity.backends.ldap import common, core
    from ldap.filter import escape_filter_chars

    direct = core.Identity.list_users_in_group

    def members(driver: Any, group: str, hints: object) -> Any:
        """List a group's users. For nested groups, Keystone would search in the wrong direction."""
        if not driver.group.group_ad_nesting:
            return direct(driver, group, hints)
        dn, users = escape_filter_chars(driver.group.get(group)["dn"]), driver.user
        found = users.get_all(f"(memberOf:{IN_CHAIN}:={dn}){users.ldap_filter or ''}")
        return [users.filter_attributes(each) for each in found]

    def is_id(value: object) -> bool:
        """Accept a directory user's id too, which Keystone's schema of credentials rejects."""
        return bool(
            re.fullmatch("[0-9a-f]{64}", str(value)) or validators._validate_uuid_format(value)
        )

    validators._FORMAT_CHECKER.checks("uuid")(is_id)
    core.Identity.list_users_in_group = members
    common.register_handler("ldap", Handler)
