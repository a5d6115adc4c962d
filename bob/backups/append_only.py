"""Detects whether a restic REST server is append-only."""

from __future__ import annotations

import secrets
import ssl
import tempfile
from http import HTTPStatus

import requests
from requests.auth import HTTPBasicAuth

from bob.backups.restic import TargetFault
from bob.backups.target import Target

SECONDS = 60.0


def refuses_deletes(target: Target) -> bool:
    """Return whether the target refuses to delete a snapshot, probing with a nonexistent one.

    Always False for targets other than REST servers.
    """
    if not target.scheme.startswith("rest"):
        return False
    with requests.Session() as http, tempfile.NamedTemporaryFile("w") as ca:
        print(target.ca, file=ca, flush=True)
        http.trust_env = False
        http.auth = HTTPBasicAuth(target.user.encode(), target.secret_key.encode())
        http.verify = ca.name if target.ca else ssl.get_default_verify_paths().capath or True
        try:
            url = f"{target.http_url}snapshots/{secrets.token_hex(32)}"
            status = http.delete(url, timeout=SECONDS, allow_redirects=False).status_code
        except requests.RequestException as error:
            raise TargetFault(f"the backup target {target.url} is unreachable ({error})") from None
    if status not in (HTTPStatus.FORBIDDEN, HTTPStatus.NOT_FOUND, HTTPStatus.OK):
        raise TargetFault(f"the backup target {target.url} answers with HTTP {status}")
    return status == HTTPStatus.FORBIDDEN
