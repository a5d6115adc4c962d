"""Keystone and Nova over HTTP, with answers as Nova 33 gave them; a test moves their servers.

Only what compute HA asks for is here. Calls that change something are kept in `asked`.
"""

from __future__ import annotations

import json
import ssl
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qsl, urlsplit

Json = dict[str, Any]
Reply = tuple[int, Json | None]
PASSWORD = "s3cret"
PAGE = 2  # servers in an answer
HELD_SECONDS = 30.0


def a_service(host: str, **changed: Any) -> Json:
    """A nova-compute that is well."""
    return {
        "binary": "nova-compute", "host": host, "id": f"id-{host}", "zone": "nova",
        "status": "enabled", "state": "up", "updated_at": "2026-12-18T02:11:30.972922",
        "disabled_reason": None, "forced_down": False,
    } | changed  # fmt: skip


def a_server(name: str, host: str, state: str = "active", **changed: Any) -> Json:
    """A VM that runs from a volume."""
    flavor = {"vcpus": 1, "ram": 64, "disk": 0, "ephemeral": 0, "swap": 0, "extra_specs": {}}
    return {
        "id": f"id-{name}", "name": name, "image": "", "flavor": flavor, "metadata": {},
        "OS-EXT-SRV-ATTR:host": host, "OS-EXT-STS:vm_state": state, "OS-EXT-STS:task_state": None,
        "locked": False, "locked_reason": None,
    } | changed  # fmt: skip


def a_migration(
    number: int, server: str, source: str, target: str | None, kind: str, status: str
) -> Json:
    """A migration record as before API 2.59."""
    return {
        "id": number, "instance_uuid": server, "source_compute": source, "dest_compute": target,
        "migration_type": kind, "status": status,
    }  # fmt: skip


@dataclass
class FakeCloud:
    """`url` is where it listens; a domain is known as `default` or `Default`."""

    url: str = ""
    services: list[Json] = field(default_factory=list)
    servers: list[Json] = field(default_factory=list)
    migrations: list[Json] = field(default_factory=list)
    agents: list[Json] = field(default_factory=list)
    """Those of Neutron."""
    actions: list[Json] = field(default_factory=list)
    """Those of every server, the latest first."""
    left_out: set[str] = field(default_factory=set)
    """Ids that the list of servers leaves out, as when a database did not answer."""
    refuse: Reply | None = None
    """What every call is answered that changes something."""
    life: str = "2026-01-01T01:00:00.000000Z"
    """The end of a token that was made at midnight."""
    asked: list[tuple[str, str, Json]] = field(default_factory=list)
    versions: dict[str, str] = field(default_factory=dict)
    """The version of the API that each path was asked by."""
    logins: int = 0
    revoked: int = 0
    """So many of the first tokens are not valid any more."""
    answers: threading.Event = field(default_factory=threading.Event)
    """Cleared: whoever asks waits until it is set."""

    def __post_init__(self) -> None:
        self.answers.set()

    @property
    def login(self) -> dict[str, str]:
        """The stored login."""
        return {
            "auth_url": f"{self.url}/identity/v3", "username": "admin", "password": PASSWORD,
            "project": "admin", "user_domain": "default", "project_domain": "Default",
            "region": "RegionOne", "interface": "internal", "ca": "",
        }  # fmt: skip

    def give_token(self, body: Json) -> Reply:
        """Keystone's part."""
        user = body["auth"]["identity"]["password"]["user"]
        scope = body["auth"]["scope"]["project"]
        known = user["domain"] == {"id": "default"} and scope["domain"] == {"name": "Default"}
        self.logins += 1
        if not known or user["password"] != PASSWORD:
            message = "The request you have made requires authentication."
            return 401, {"error": {"code": 401, "message": message, "title": "Unauthorized"}}
        endpoints = [
            {"interface": each, "region": "RegionOne", "url": f"{self.url}/{each}/v2.1/"}
            for each in ("public", "internal")
        ]
        catalog = [
            {"type": "image", "endpoints": []}, {"type": "compute", "endpoints": endpoints},
            {"type": "network", "endpoints": endpoints},
        ]  # fmt: skip
        issued = "2026-01-01T00:00:00.000000Z"
        return 201, {"token": {"expires_at": self.life, "issued_at": issued, "catalog": catalog}}

    def answer(self, method: str, path: str, query: dict[str, str], body: Json) -> Reply:
        """Nova's part; `path` begins behind its endpoint."""
        if method != "GET":
            self.asked.append((method, path, body))
            if self.refuse:
                return self.refuse
            for known in (self.services, self.agents):
                for each in [each for each in known if path.endswith(f"/{each['id']}")]:
                    if method == "DELETE":
                        known.remove(each)
                    each |= body
            return 202, None
        views: dict[str, Callable[[dict[str, str]], Reply]] = {
            "/os-services": lambda _: (200, {"services": self.services}),
            "/servers/detail": self._list,
            "/os-hypervisors": self._hypervisors,
            "/os-migrations": self._away,
            "/v2.0/agents": lambda asked: (
                200,
                {"agents": [each for each in self.agents if each["host"] == asked["host"]]},
            ),
        }
        if path in views:
            return views[path](query)
        if path.endswith("/os-instance-actions"):
            return 200, {"instanceActions": self.actions[: int(query["limit"])]}
        found = [each for each in self.servers if path == f"/servers/{each['id']}"]
        return (200, {"server": found[0]}) if found else _missing(path)

    def _list(self, query: dict[str, str]) -> Reply:
        assert query["all_tenants"] == "1"
        found = [
            each for each in self.servers
            if each["OS-EXT-SRV-ATTR:host"] == query["host"] and each["id"] not in self.left_out
        ]  # fmt: skip
        ids = [each["id"] for each in found]
        begin = ids.index(query["marker"]) + 1 if "marker" in query else 0
        page: Json = {"servers": found[begin : begin + PAGE]}
        more = {"servers_links": [{"rel": "next"}]} if len(found) > begin + PAGE else {}
        return 200, page | more

    def _away(self, query: dict[str, str]) -> Reply:
        source = query["source_compute"]
        found = [each for each in self.migrations if each["source_compute"] == source]
        return 200, {"migrations": found}

    def _hypervisors(self, query: dict[str, str]) -> Reply:
        pattern = query["hypervisor_hostname_pattern"]
        found = [each["host"] for each in self.services if pattern in each["host"]]
        return (200, {"hypervisors": [
            {"hypervisor_hostname": host, "servers": [
                {"uuid": each["id"]} for each in self.servers
                if each["OS-EXT-SRV-ATTR:host"] == host
            ]}
            for host in found
        ]}) if found else _missing(pattern)  # fmt: skip


def _missing(what: str) -> Reply:
    return 404, {"itemNotFound": {"code": 404, "message": f"{what} could not be found."}}


@contextmanager
def fake_cloud(tls: ssl.SSLContext | None = None) -> Iterator[FakeCloud]:
    """It listens on the loopback address until the end."""
    cloud = FakeCloud()

    class Handler(BaseHTTPRequestHandler):
        def answer(self) -> None:
            cloud.answers.wait(HELD_SECONDS)
            length = int(self.headers.get("Content-Length") or 0)
            body = json.loads(self.rfile.read(length)) if length else {}
            url = urlsplit(self.path)
            headers = {}
            if url.path == "/identity/v3/auth/tokens":
                status, found = cloud.give_token(body)
                headers = {"X-Subject-Token": f"token-{cloud.logins}"}
            elif int(self.headers["X-Auth-Token"].rpartition("-")[2]) <= cloud.revoked:
                status, found = 401, {"error": {"code": 401}}
            else:
                path = url.path.removeprefix("/internal/v2.1")
                cloud.versions[path] = self.headers["OpenStack-API-Version"]
                status, found = cloud.answer(self.command, path, dict(parse_qsl(url.query)), body)
            self.send_response(status)
            for name, value in headers.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(json.dumps(found).encode() if found is not None else b"")

        do_GET = do_POST = do_PUT = do_DELETE = answer  # noqa: N815 (names of the library)

        def log_message(self, *_: object) -> None:
            """Say nothing."""

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        cloud.url = f"http{'s' if tls else ''}://127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield cloud
        server.shutdown()
