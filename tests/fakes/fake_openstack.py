"""A small cloud over HTTP for openstacksdk: what `bob launch` asks of Keystone, Nova, Neutron,
Glance and Placement, with the answers of Debian 12's services. A test fills it, and sees in `asked`
what was changed."""

from __future__ import annotations

import json
import re
import threading
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qs, urlsplit

Json = dict[str, Any]
PASSWORD = "s3cret"
SERVICES = {
    "identity": "keystone/v3", "compute": "nova/v2.1", "network": "neutron", "image": "glance",
    "placement": "placement",
}  # fmt: skip
# Folder of a path -> the word that one of it is wrapped in; Glance wraps nothing.
ONE = {
    "networks": "network", "subnets": "subnet", "security-groups": "security_group",
    "security-group-rules": "security_group_rule", "flavors": "flavor", "os-keypairs": "keypair",
    "servers": "server", "ports": "port", "images": "",
}  # fmt: skip


@dataclass
class FakeOpenStack:
    """`there` maps a folder like "servers" to what it holds, by id."""

    url: str = ""
    there: dict[str, dict[str, Json]] = field(default_factory=lambda: {name: {} for name in ONE})
    hosts: dict[str, Json] = field(default_factory=dict)
    """Host -> totals and usage: {"VCPU": (4, 1), …}; "state", "status", "arch"."""
    refuse: dict[str, tuple[int, Json]] = field(default_factory=dict)
    away: int = 0  # so many questions about a server are not answered
    failing_deletions: int = 0  # so many leave their server in ERROR
    """What is answered to whoever makes something in a folder."""
    fault: str = ""
    interrupted: bool = False  # nova-compute restarts during each build
    """Why no new server starts."""
    quota: Json = field(default_factory=lambda: {"instances": 10, "cores": 20, "ram": 51200})
    network_quota: Json = field(
        default_factory=lambda: {"port": 500, "security_group": 10, "security_group_rule": 100}
    )
    agents: list[Json] = field(default_factory=list)
    looks: int = 1
    """How often a new server is looked at before it runs."""
    asked: list[tuple[str, str]] = field(default_factory=list)

    requests: list[str] = field(default_factory=list)
    revoked: bool = False
    """The token is rejected until the next login."""

    @property
    def login(self) -> dict[str, str]:
        """As `bob.services.openstack.environment` gives it."""
        return {
            "OS_AUTH_URL": f"{self.url}/keystone/v3", "OS_USERNAME": "admin",
            "OS_PASSWORD": PASSWORD, "OS_PROJECT_NAME": "admin", "OS_USER_DOMAIN_ID": "default",
            "OS_PROJECT_DOMAIN_ID": "default", "OS_REGION_NAME": "RegionOne",
        }  # fmt: skip

    def add(self, folder: str, **one: Any) -> Json:
        """Put one thing there."""
        one = {"id": str(uuid.uuid4()), **one}
        self.there[folder][one["id"]] = one
        return one

    def answer(
        self, method: str, path: str, query: dict[str, str], body: Json
    ) -> tuple[int, Json | None]:
        """`path` is without the version."""
        service, _, rest = path.strip("/").partition("/")
        self.requests.append(f"{method} {path}")
        if self.revoked and rest not in ("", "v3") and "auth" not in body:
            return 401, {"error": {"code": 401, "message": "requires authentication"}}
        if service == "keystone":
            return self._keystone(method, rest, body)
        rest = re.sub(r"^v[0-9.]+(/|$)", "", rest)
        if not rest:
            return 200, self._versions(service)
        folder, _, ident = rest.partition("/")
        if service == "placement":
            return self._placement(rest)
        if folder == "os-hypervisors":
            return 200, {"hypervisors": [self._hypervisor(host) for host in self.hosts]}
        if folder == "os-aggregates":
            return 200, {"aggregates": []}
        if folder == "agents":
            return 200, {"agents": self.agents}
        quotas = {
            "os-quota-sets": ("quota_set", self.quota),
            "quotas": ("quota", self.network_quota),
        }
        if folder in quotas:
            key, quota = quotas[folder]
            if method == "PUT":
                self.asked.append((method, folder))
                quota |= body[key]
            return 200, {key: {"id": ident, **quota}}
        if folder not in ONE:
            return 404, {"error": {"message": f"the fake has no {path}"}}
        return self._resource(method, folder, ident, query, body)

    def _keystone(self, method: str, rest: str, body: Json) -> tuple[int, Json | None]:
        if not rest.startswith("v3/auth"):
            links = [{"rel": "self", "href": f"{self.url}/keystone/v3/"}]
            version = {"id": "v3.14", "status": "stable", "links": links}
            return 200, {"version": version} if rest else {"versions": {"values": [version]}}
        self.revoked = False
        if (
            method == "POST"
            and body["auth"]["identity"]["password"]["user"]["password"] != PASSWORD
        ):
            return 401, {"error": {"code": 401, "message": "requires authentication"}}
        catalog = [
            {"type": kind, "name": kind, "id": kind, "endpoints": [
                {"interface": "public", "region": "RegionOne", "region_id": "RegionOne",
                 "id": kind, "url": f"{self.url}/{place}"}]}
            for kind, place in SERVICES.items()
        ]  # fmt: skip
        domain = {"id": "default", "name": "Default"}
        return 201, {"token": {
            "expires_at": "2099-01-01T00:00:00.000000Z", "issued_at": "2026-01-01T00:00:00.000000Z",
            "methods": ["password"], "catalog": catalog, "roles": [{"id": "r", "name": "admin"}],
            "user": {"id": "u1", "name": "admin", "domain": domain},
            "project": {"id": "p1", "name": "admin", "domain": domain},
        }}  # fmt: skip

    def _versions(self, service: str) -> Json:
        known = {"nova": ("v2.1", "2.93"), "neutron": ("v2.0", ""), "glance": ("v2.15", ""),
                 "placement": ("v1.0", "1.39")}  # fmt: skip
        ident, newest = known[service]
        place = {"glance": "v2/", "neutron": "v2.0/", "nova": "v2.1/"}.get(service, "")
        version = {"id": ident, "status": "CURRENT", "links": [
            {"rel": "self", "href": f"{self.url}/{service}/{place}"}]}  # fmt: skip
        if newest:
            version |= {"version": newest, "max_version": newest, "min_version": "1.0"}
            version["min_version"] = "2.1" if service == "nova" else "1.0"
        return {"version": version} if service == "nova" else {"versions": [version]}

    def _placement(self, rest: str) -> tuple[int, Json]:
        parts = rest.split("/")
        if len(parts) == 1:
            found = [{"uuid": host, "name": host, "generation": 1} for host in self.hosts]
            return 200, {"resource_providers": found}
        units = {k: v for k, v in self.hosts[parts[1]].items() if k.isupper()}
        if parts[2] == "usages":
            used = {name: used for name, (_, used) in units.items()}
            return 200, {"resource_provider_generation": 1, "usages": used}
        return 200, {"resource_provider_generation": 1, "inventories": {
            name: {"total": total, "reserved": 0, "allocation_ratio": 1.0, "max_unit": total,
                   "min_unit": 1, "step_size": 1}
            for name, (total, _) in units.items()
        }}  # fmt: skip

    def _hypervisor(self, host: str) -> Json:
        known = {"state": "up", "status": "enabled", "arch": "x86_64"} | self.hosts[host]
        service = {"id": host, "host": host, "disabled_reason": known.get("disabled_reason")}
        return {
            "id": host, "hypervisor_hostname": host, "cpu_info": {"arch": known["arch"]},
            "state": known["state"], "status": known["status"], "service": service,
        }  # fmt: skip

    def _resource(
        self, method: str, folder: str, ident: str, query: dict[str, str], body: Json
    ) -> tuple[int, Json | None]:
        there, one = self.there[folder], ONE[folder]
        if method != "GET":
            self.asked.append((method, f"{folder}/{ident}".strip("/")))
        if method == "POST" and ident.endswith("/action"):
            return 200, {"output": "login:"} if "os-getConsoleOutput" in body else {}
        if method == "GET" and folder == "servers" and ident not in ("", "detail") and self.away:
            self.away -= 1
            return 503, {}
        if ident.endswith("/remote-consoles"):
            return 200, {"remote_console": {"url": f"{self.url}/console"}}
        if method == "POST" and ident.endswith("/import"):
            there[ident.partition("/")[0]]["status"] = "active"
            return 202, None
        if method == "POST":
            if folder in self.refuse:
                return self.refuse[folder]
            made = self.add(folder, **self._born(folder, body[one] if one else body))
            return 201 if folder != "servers" else 202, {one: made} if one else made
        if ident.endswith("/stage"):
            there[ident.partition("/")[0]] |= {"status": "uploading", "size": body["size"]}
            return 204, None
        if not ident or ident == "detail":
            found = [
                each for each in there.values()
                if all(str(each.get(k, v)) == v for k, v in query.items() if k in _FILTERS)
            ]  # fmt: skip
            if query.get("sort") == "created_at:desc":
                found = sorted(found, key=lambda each: each.get("created_at", ""))[::-1]
            if folder == "os-keypairs":
                found = [{"keypair": each} for each in found]
            word = folder.replace("os-", "").replace("-", "_")
            return 200, {word: found}
        if ident not in there:
            return 404, {"error": {"message": f"no {ident}"}}
        if method == "DELETE" and folder == "servers" and self.failing_deletions:
            self.failing_deletions -= 1
            there[ident] |= {
                "status": "ERROR",
                "fault": {"code": 500, "message": "Neutron is down"},
            }
            return 204, None
        if method == "DELETE":
            del there[ident]
            return 204, None
        if method == "PUT":
            there[ident] |= body[one]
        if folder == "servers":
            self._grow(there[ident])
        return 200, {one: there[ident]} if one else there[ident]

    def _born(self, folder: str, given: Json) -> Json:
        if folder == "os-keypairs":
            return {"id": given["name"], "fingerprint": "aa", **given}
        if folder == "security-groups":
            return {"security_group_rules": [], "project_id": "p1", **given}
        if folder == "security-group-rules":
            self.there["security-groups"][given["security_group_id"]][
                "security_group_rules"
            ].append(given)
        if folder == "images":
            return {"status": "queued", "created_at": "2026-01-01T00:00:00Z", **given}
        if folder == "flavors":
            return {"extra_specs": {}, "os-flavor-access:is_public": True, **given}
        if folder == "servers":
            flavor = self.there["flavors"][given["flavorRef"]]
            placed = [
                each.get("OS-EXT-SRV-ATTR:host") for each in self.there["servers"].values()
            ]  # fmt: skip
            # What is still on its way to a host does not count there, as with Nova.
            emptiest = min(self.hosts, key=placed.count, default="")
            return {
                "chosen": emptiest, "tenant_id": "p1",
                **given, "status": "BUILD", "OS-EXT-STS:task_state": "scheduling",
                "left": self.looks, "image": {"id": given["imageRef"]}, "addresses": {},
                "created": "2026-01-01T00:00:00Z",
                "flavor": {name: flavor[name] for name in ("vcpus", "ram", "disk")},
            }  # fmt: skip
        return given

    def _grow(self, server: Json) -> None:
        if server.get("left", 0) > 0:
            server["left"] -= 1
        elif server["status"] == "BUILD" and self.interrupted:
            server["status"] = "ERROR"
        elif server["status"] == "BUILD" and self.fault:
            server |= {"status": "ERROR", "fault": {"code": 500, "message": self.fault}}
        elif server["status"] == "BUILD":
            address = f"10.0.0.{201 + list(self.there['servers']).index(server['id'])}"
            entry = {"addr": address, "version": 4, "OS-EXT-IPS:type": "fixed"}
            server |= {
                "status": "ACTIVE", "OS-EXT-STS:task_state": None, "addresses": {"lan": [entry]},
                "OS-EXT-SRV-ATTR:host": server["chosen"],
            }  # fmt: skip


_FILTERS = {"name", "network_id", "project_id", "status", "provider:physical_network"}


@contextmanager
def serving(cloud: FakeOpenStack) -> Iterator[FakeOpenStack]:
    """Have it answer on a free port of this machine."""

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        disable_nagle_algorithm = True

        def _do(self) -> None:
            content = self.rfile.read(int(self.headers.get("Content-Length") or 0))
            if self.headers.get("Transfer-Encoding") == "chunked":
                while size := int(self.rfile.readline(), 16):
                    content += self.rfile.read(size)
                    self.rfile.readline()
                self.rfile.readline()
            sent = self.headers.get("Content-Type") == "application/octet-stream"
            body = {"size": len(content)} if sent else json.loads(content or b"{}")
            parts = urlsplit(self.path)
            query = {name: values[0] for name, values in parse_qs(parts.query).items()}
            status, found = cloud.answer(self.command, parts.path, query, body)
            text = b"" if found is None else json.dumps(found).encode()
            self.send_response(status)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(text)))
            self.send_header("X-Subject-Token", "a-token")
            self.send_header("OpenStack-image-import-methods", "glance-direct")
            self.end_headers()
            self.wfile.write(text)

        do_GET = do_POST = do_PUT = do_DELETE = do_PATCH = _do  # noqa: N815

        def log_message(self, *_: object) -> None:
            """Nothing."""

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    thread = threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True)
    thread.start()
    cloud.url = f"http://127.0.0.1:{server.server_port}"
    try:
        yield cloud
    finally:
        server.shutdown()
        server.server_close()
