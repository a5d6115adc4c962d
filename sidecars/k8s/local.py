"""Clients of a replica's own etcd and API server, through their Unix sockets."""

from __future__ import annotations

import base64
import json
import socket
import ssl
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection, HTTPException
from pathlib import Path

from sidecars.netns.records import Json

SECONDS, LONG_SECONDS = 5.0, 120.0
SERVER_NAME = "kubernetes"


def connect(path: Path, seconds: float) -> socket.socket:
    """Connect to a Unix socket."""
    connection = socket.socket(socket.AF_UNIX)
    try:
        connection.settimeout(seconds)
        connection.connect(str(path))
    except OSError:
        connection.close()
        raise
    return connection


class Local(HTTPConnection):
    """A persistent HTTP connection over a Unix socket."""

    def __init__(
        self, path: Path, tls: ssl.SSLContext | None = None, seconds: float = SECONDS
    ) -> None:
        super().__init__("localhost")
        self._path, self._tls, self._seconds = path, tls, seconds

    def connect(self) -> None:
        plain = connect(self._path, self._seconds)
        self.sock = (
            self._tls.wrap_socket(plain, server_hostname=SERVER_NAME) if self._tls else plain
        )

    def ask(self, path: str, body: Json | None = None) -> tuple[int, bytes]:
        """Send a GET, or a POST with a body. Raises `OSError`."""
        try:
            if body is None:
                self.request("GET", path)
            else:
                self.request("POST", path, json.dumps(body))
            answer = self.getresponse()
            return answer.status, answer.read()
        except (OSError, HTTPException) as error:
            self.close()
            raise OSError(str(error)) from None


class Etcd:
    """etcd's JSON gateway. Calls raise `OSError`."""

    def __init__(self, path: Path, seconds: float = SECONDS) -> None:
        self._path, self._http = path, Local(path, seconds=seconds)

    def call(self, path: str, **body: object) -> Json:
        status, content = self._http.ask(f"/v3/{path}", body)
        if status != 200:
            raise OSError(content[:200].decode(errors="replace"))
        return dict(json.loads(content))

    def members(self) -> dict[str, Json]:
        """Return the members by peer URL."""
        return {each["peerURLs"][0]: each for each in self.call("cluster/member/list")["members"]}

    def change(self, change: Json) -> None:
        """Add a learner, or remove a member. Idempotent."""
        known = self.members()
        if (url := change.get("remove", "")) in known:
            self.call("cluster/member/remove", ID=known[url]["ID"])
        if (url := change.get("add")) and url not in known:
            self.call("cluster/member/add", peerURLs=[url], isLearner=True)

    def shrink(self, member: str) -> None:
        """Defragment the database, and accept writes again if it was full."""
        Etcd(self._path, LONG_SECONDS).call("maintenance/defragment")
        self.call("maintenance/alarm", action="DEACTIVATE", memberID=member, alarm="NOSPACE")

    def snapshot(self) -> Iterator[bytes]:
        """Yield the database, and then its SHA-256."""
        with closing(Local(self._path, seconds=LONG_SECONDS)) as http:
            try:
                http.request("POST", "/v3/maintenance/snapshot", "{}")
                for line in http.getresponse():
                    yield base64.b64decode(json.loads(line)["result"]["blob"])
            except (HTTPException, KeyError, ValueError) as error:
                raise OSError(f"the snapshot is incomplete: {error!r}") from None
