"""The Redfish backend of the BMC child process."""

from __future__ import annotations

import hashlib
import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from http.client import HTTPException
from typing import Any
from uuid import UUID

from pyghmi.exceptions import PyghmiException, UnrecognizedCertificate
from pyghmi.redfish.command import Command
from pyghmi.util.webclient import SecureHTTPConnection

SYSTEMS = "/redfish/v1/Systems"
DENIED, BUSY = (401, 403), (429, 500, 502, 503, 504)
CONNECT_SECONDS = 5.0


class Failure(Exception):
    """An error whose message is the child's response line."""


class _Command(Command):  # type: ignore[misc]
    def _get_session_token(self, _: Any) -> None:
        """Force basic authentication: pyghmi never closes a session, and a BMC has few."""


class Redfish:
    """A client for one system managed by a BMC. All errors are raised as `Failure`."""

    def __init__(
        self, address: str, port: int, user: str, password: str, fingerprint: str, system: str
    ) -> None:
        self._place = address, port
        verify = (
            (lambda der: hashlib.sha256(der).hexdigest() == fingerprint) if fingerprint else None
        )
        with self._translated():
            self._web = SecureHTTPConnection(address, port, verifycallback=verify)
            self._web.set_basic_credentials(user, password)
            self._web.set_header("Accept", "application/json")
            self._url = self._find(system)
            self._command = _Command(address, user, password, verify, self._url, port=port)

    def answer(self, question: str) -> str:
        """Execute one request and return the response line."""
        with self._translated():
            if question == "status":  # PoweringOff proves nothing yet
                return "ok off" if self._get(self._url)["PowerState"] == "Off" else "ok on"
            if question == "guid":
                return f"ok {UUID(self._get(self._url).get('UUID') or '0' * 32).hex}"
            self._command.set_power(question)
            return "ok "

    def _find(self, system: str) -> str:
        urls = [str(each["@odata.id"]) for each in self._get(SYSTEMS)["Members"]]
        found = {url.rstrip("/").rpartition("/")[2]: url for url in urls}
        chosen = system or (next(iter(found)) if len(found) == 1 else "")
        if chosen not in found:
            raise Failure(f"refused set `system` in the inventory to one of {', '.join(found)}")
        return found[chosen]

    def _get(self, url: str) -> Any:
        """GET a resource directly, since pyghmi's reads are cached and hide the status code."""
        body, status = self._web.grab_json_response_with_status(url)
        if status in BUSY:
            raise Failure("silent")
        if status != 200:
            reason = "wrong user or password" if status in DENIED else f"{url} returns {status}"
            raise Failure(f"refused {reason}")
        return body

    @contextmanager
    def _translated(self) -> Iterator[None]:
        try:
            yield
        except (UnrecognizedCertificate, ssl.SSLCertVerificationError):
            raise Failure(self._untrusted()) from None
        except (OSError, HTTPException):
            raise Failure("silent") from None
        except PyghmiException as error:
            raise Failure(f"refused {error}") from None
        except (ValueError, KeyError, TypeError, AttributeError):
            raise Failure("refused its answer is not valid Redfish") from None

    def _untrusted(self) -> str:
        try:
            pem = ssl.get_server_certificate(self._place, timeout=CONNECT_SECONDS)
        except OSError:
            return "silent"
        shown = hashlib.sha256(ssl.PEM_cert_to_DER_cert(pem)).hexdigest()
        return f"refused its certificate is not trusted; if it is genuine, set fingerprint: {shown}"
