"""Nova's API: what it knows of a host, and the calls that change it.

Requests carry a token of Keystone's, which is renewed before it expires. What the answers mean was
measured with APIs 2.93 and 2.94.
"""

from __future__ import annotations

import os
import re
import time
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from datetime import datetime
from http import HTTPStatus
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from bob.clients.http import Answer, Http, Refused, Unreachable
from bob.errors import Permanent
from bob.waiting import Deadline
from computeha.evacuation.facts import Call, HostFacts, Move, MoveState, Service, Verb, Vm, VmState

VERSION = "2.93"  # of Debian 12; from 2.95 on a VM that was evacuated stays off
# Later ones sort, and then leave out what a database does not answer for, without a word.
MOVES_VERSION = "2.58"
REASON = 255  # characters
SOFT_DELETED = "soft-delete"
Record = Mapping[str, Any]

# Anything else is under way, also what a later Nova may add.
MOVE_STATES = {
    "done": MoveState.DONE,
    "completed": MoveState.OVER,
    "failed": MoveState.FAILED,
    "error": MoveState.FAILED,
    "cancelled": MoveState.FAILED,
}
VM_STATES = {state.value: state for state in VmState}
EVACUATION, LIVE = "evacuation", "live-migration"

# What tenants or operators write into a VM's metadata; the second name is Masakari's.
WANTED, PRIORITY = ("ha", "HA_Enabled"), "ha_priority"
TPM = "bob-tpm"  # Nova does not show that a VM has one from its image
LOCAL_DISK = "it has a local disk"
NO = ("off", "false", "no", "0")
NUMBER = re.compile(r"-?[0-9]{1,9}")
TOKEN_HEADER = "X-Subject-Token"  # noqa: S105 (its name, not a token)
LOCKOUT_SECONDS = 300.0  # Keystone may lock an account whose logins fail again and again
SLOW_SECONDS = 60.0  # after a power cut every API starts at once: asking anew only adds to its work
USED = 0.8  # of a token's life; the rest pays for calls under way
ID = re.compile(r"default|[0-9a-f]{32}")  # anything else is the name of a domain


class NovaApi:
    """`leader.evacuator.Nova` for real. `login`: the fields of `Login`.

    `shared_disks`: all hosts reach the disks of the VMs of this one. `timeout` (seconds) limits a
    request, with the login that it may need.
    """

    def __init__(
        self,
        login: Mapping[str, str],
        shared_disks: Callable[[str], bool] = lambda host: False,
        timeout: float = 10.0,
    ) -> None:
        self._entrance = Entrance(Login(**login), timeout)
        self._shared_disks = shared_disks
        self._hosts: dict[str, str] = {}

    def hosts(self) -> frozenset[str]:
        return frozenset(self._services())

    def look(self, host: str) -> HostFacts:
        try:
            service = self._service(host)
            if service is None:
                return HostFacts(None)
            shared = self._shared_disks(host)
            vms = tuple(
                read_vm(record, shared_disks=shared) for record in self._servers(service.host)
            )
            moves = [read_move(record) for record in self._migrations(service.host)]
        except KeyError as missing:
            raise Permanent(
                f"Nova's response lacks {missing}",
                cure="Its user needs the admin role: bob ha nova",
            ) from missing
        return HostFacts(service, vms, tuple(move for move in moves if move))

    def do(self, call: Call) -> None:
        service, server = f"/os-services/{call.subject}", f"/servers/{call.subject}/action"
        match call.verb:
            case Verb.FORCE_DOWN | Verb.FORCE_UP:
                self._ask("PUT", service, {"forced_down": call.verb is Verb.FORCE_DOWN})
            case Verb.DISABLE:
                reason = call.detail[:REASON]
                self._ask("PUT", service, {"status": "disabled", "disabled_reason": reason})
            case Verb.ENABLE:
                self._ask("PUT", service, {"status": "enabled"})
            case Verb.FORGET:  # refused while VMs are placed there
                self._ask("DELETE", service, accept=(HTTPStatus.NOT_FOUND,))
            case Verb.EVACUATE:
                only = {"host": self._hosts.get(call.target, call.target)} if call.target else {}
                self._ask("POST", server, {"evacuate": only})
            case Verb.MIGRATE:
                anywhere = {"host": None, "block_migration": "auto"}
                self._ask("POST", server, {"os-migrateLive": anywhere})
            case Verb.RESET:
                self._ask("POST", server, {"os-resetState": {"state": "error"}})
            case Verb.RESTART:  # also starts one that is off
                self._ask("POST", server, {"reboot": {"type": "HARD"}})
            case Verb.LOCK:
                self._ask("POST", server, {"lock": {"locked_reason": call.detail[:REASON]}})
            case Verb.UNLOCK:
                self._ask("POST", server, {"unlock": None})

    def _service(self, host: str) -> Service | None:
        found = self._services()
        if host not in found:
            return None
        if "id" not in found[host]:
            raise Unreachable(f"Nova cannot reach its database for {host}", sent=False)
        return read_service(found[host])

    def _services(self) -> dict[str, Mapping[str, Any]]:
        """By our names of the hosts."""
        answer = self._ask("GET", "/os-services", params={"binary": "nova-compute"})
        found = {host_name(each["host"]): each for each in answer.json()["services"]}
        self._hosts = {name: each["host"] for name, each in found.items()}
        return found

    def _servers(self, host: str) -> list[Mapping[str, Any]]:
        """Those that Nova places on the host.

        Its list leaves out what a database did not answer for, without a word: who believes it
        leaves VMs dead. The list of a hypervisor fails instead.
        """
        found = {each["id"]: each for each in self._listed(host)}
        for missing in self._placed(host) - found.keys():
            answer = self._ask("GET", f"/servers/{missing}", accept=(HTTPStatus.NOT_FOUND,))
            if answer.status == HTTPStatus.OK:
                found[missing] = answer.json()["server"]
        return [
            each for each in found.values()
            if each["OS-EXT-SRV-ATTR:host"] == host and each["OS-EXT-STS:vm_state"] != SOFT_DELETED
        ]  # fmt: skip

    def _listed(self, host: str) -> list[Mapping[str, Any]]:
        found: list[Mapping[str, Any]] = []
        params: dict[str, str | int] = {"all_tenants": 1, "host": host}
        while True:
            page = self._ask("GET", "/servers/detail", params=params).json()
            found += page["servers"]
            if not page["servers"] or "servers_links" not in page:
                return found
            params["marker"] = found[-1]["id"]

    def _placed(self, host: str) -> set[str]:
        """Ids of the VMs there, as far as its hypervisor has our name of the host, too."""
        name = host_name(host)
        answer = self._ask(
            "GET", "/os-hypervisors", accept=(HTTPStatus.NOT_FOUND,),
            params={"hypervisor_hostname_pattern": name, "with_servers": "true"},
        )  # fmt: skip
        if answer.status == HTTPStatus.NOT_FOUND:
            return set()
        return {
            server["uuid"]
            for each in answer.json()["hypervisors"]
            if host_name(each["hypervisor_hostname"]) == name
            for server in each["servers"]
        }

    def _migrations(self, host: str) -> list[Mapping[str, Any]]:
        params = {"source_compute": host}
        answer = self._entrance.ask("GET", "/os-migrations", MOVES_VERSION, params=params)
        found: list[Mapping[str, Any]] = answer.json()["migrations"]
        return found

    def _ask(
        self,
        method: str,
        path: str,
        body: object = None,
        *,
        params: Mapping[str, str | int] | None = None,
        accept: Collection[int] = (),
    ) -> Answer:
        return self._entrance.ask(method, path, VERSION, body, params, accept)


def host_name(host: str | None) -> str:
    """Our name of a host: Nova may know it with its domain."""
    return (host or "").partition(".")[0]


def read_service(record: Record) -> Service:
    """A record of /os-services."""
    return Service(
        id=record["id"],
        host=record["host"],
        up=record["state"] == "up",
        beat=record["updated_at"] or "",
        forced_down=record["forced_down"],
        enabled=record["status"] == "enabled",
        reason=record["disabled_reason"] or "",
    )


def read_vm(record: Record, *, shared_disks: bool) -> Vm:
    """A record of /servers/detail. `shared_disks`: every host reaches the disks of all VMs."""
    state = record["OS-EXT-STS:vm_state"]
    priority = record["metadata"].get(PRIORITY, "")
    return Vm(
        id=record["id"],
        name=record["name"],
        state=VM_STATES.get(state, VmState.OTHER),
        task=record["OS-EXT-STS:task_state"] or "",
        priority=int(priority) if NUMBER.fullmatch(priority) else 0,
        unfit=unfit(record, shared_disks=shared_disks),
        lock=(record["locked_reason"] or "locked") if record["locked"] else "",
    )


def unfit(record: Record, *, shared_disks: bool) -> str:
    """Why the VM would not survive an evacuation, or is not to have one."""
    flavor, metadata = record["flavor"], record["metadata"]
    if any(metadata.get(name, "").lower() in NO for name in WANTED):
        return "its metadata opts out of HA"
    if TPM in metadata or any(n.startswith("hw:tpm_") for n in flavor.get("extra_specs") or ()):
        return "its TPM state is on the host"
    # Nova would start it with an empty disk, or with that of its image, and say nothing.
    if not shared_disks and (record["image"] or flavor["ephemeral"]):
        return LOCAL_DISK
    return ""


def read_move(record: Record) -> Move | None:
    """A record of /os-migrations; None for one that an owner asked for."""
    kind = record["migration_type"]
    if kind not in (EVACUATION, LIVE):
        return None
    return Move(
        id=record["id"],
        vm=record["instance_uuid"],
        live=kind == LIVE,
        target=host_name(record["dest_compute"]),
        state=MOVE_STATES.get(record["status"], MoveState.UNDER_WAY),
    )


@dataclass(frozen=True)
class Login:
    """A user with the role `admin`, and which endpoint of Nova to ask.

    Domains by id or name. `ca`: the authority's certificates as text, "" for those of the system.
    """

    auth_url: str
    username: str
    password: str = field(repr=False)
    project: str
    user_domain: str = "default"
    project_domain: str = "default"
    region: str = "RegionOne"
    interface: str = "internal"
    ca: str = ""


@dataclass(frozen=True, slots=True)
class Pass:
    """What opens Nova until a moment: a token, and the address where its API begins."""

    token: str = field(repr=False)
    endpoint: str
    until: float


@dataclass(slots=True)
class SharedToken:
    """A token for the clients of several services, and Keystone's document about it."""

    id: str = field(default="", repr=False)
    document: dict[str, Any] = field(default_factory=dict)
    until: float = float("-inf")


class Entrance:
    """For one thread. `timeout` (seconds) limits a call, but each may take twice as long as the one
    before it took, up to a minute. `now` is a clock that nobody sets. `kind` is that of another
    service of OpenStack, as Keystone's catalogue calls it. Those with the same `shared` token log
    in only once."""

    def __init__(
        self,
        login: Login,
        timeout: float,
        now: Callable[[], float] = time.monotonic,
        kind: str = "compute",
        shared: SharedToken | None = None,
    ) -> None:
        self._shared = shared or SharedToken()
        self._login = login
        self._kind = kind
        self._timeout = timeout
        self._patience = timeout
        self._now = now
        self._pass: Pass | None = None
        self._refusal: Refused | None = None
        self._refused = float("-inf")
        self._authority: Path | None = None
        if login.ca:  # in a file that nobody can remove, and that ends with us
            self._memory = os.fdopen(os.memfd_create("authority"), "w")
            self._memory.write(login.ca)
            self._memory.flush()
            self._authority = Path(f"/proc/self/fd/{self._memory.fileno()}")

    def ask(
        self,
        method: str,
        path: str,
        version: str = "",
        body: object = None,
        params: Mapping[str, str | int] | None = None,
        accept: Collection[int] = (),
    ) -> Answer:
        """Ask the service by a version of its API. Raises as `bob.clients.http.Http.request`, and
        `Permanent` when Keystone knows no such service."""

        def send(entry: Pass, deadline: Deadline) -> Answer:
            headers = {"X-Auth-Token": entry.token}
            if isinstance(body, bytes):
                headers["Content-Type"] = "application/octet-stream"
            if version:
                headers["OpenStack-API-Version"] = f"{self._kind} {version}"
            url = urlsplit(entry.endpoint + path)
            http = self._http(url.scheme, url.netloc, headers, deadline)
            return http.request(method, url.path, params=params, body=body, accept=accept)

        with self._limited() as deadline:
            try:
                return send(self._enter(deadline), deadline)
            except Refused as error:
                if error.status != HTTPStatus.UNAUTHORIZED or self._pass is None:
                    raise
            self._pass = None  # revoked, or Keystone has other keys now
            self._shared.until = float("-inf")
            return send(self._enter(deadline), deadline)

    @contextmanager
    def _limited(self) -> Iterator[Deadline]:
        deadline = Deadline(self._patience)
        try:
            yield deadline
        finally:
            took = deadline.seconds - deadline.left()
            self._patience = max(self._timeout, min(2 * took, SLOW_SECONDS))

    def _enter(self, deadline: Deadline) -> Pass:
        if self._pass is None or self._now() >= self._pass.until:
            self._pass = None
            if self._now() < self._shared.until:
                with suppress(Permanent):  # the service may be newer than that token's catalog
                    self._pass = self._shared_pass()
            self._pass = self._pass or self._log_in(deadline)
        return self._pass

    def _shared_pass(self) -> Pass:
        token = self._shared
        endpoint = _endpoint(token.document.get("catalog", []), self._login, self._kind)
        return Pass(token.id, endpoint, token.until)

    def _log_in(self, deadline: Deadline) -> Pass:
        login, began = self._login, self._now()
        if self._refusal and began - self._refused < LOCKOUT_SECONDS:
            raise self._refusal
        user = {
            "name": login.username, "password": login.password, "domain": _domain(login.user_domain)
        }  # fmt: skip
        scope = {"project": {"name": login.project, "domain": _domain(login.project_domain)}}
        identity = {"methods": ["password"], "password": {"user": user}}
        base = login.auth_url.rstrip("/").removesuffix("/v3")  # other clients find the version
        url = urlsplit(f"{base}/v3/auth/tokens")
        http = self._http(url.scheme, url.netloc, {}, deadline)
        try:
            answer = http.request(
                "POST", url.path, body={"auth": {"identity": identity, "scope": scope}}
            )
        except Refused as error:
            refusal = Refused(
                f"Keystone rejected the user {login.username}: {error}", status=error.status,
                cure="Store working credentials: bob ha nova",
            )  # fmt: skip
            if error.status == HTTPStatus.UNAUTHORIZED:
                self._refusal, self._refused = refusal, began
            raise refusal from error
        token = answer.json()["token"]
        ends, begins = (datetime.fromisoformat(token[at]) for at in ("expires_at", "issued_at"))
        self._shared.id, self._shared.document = answer.header, token
        self._shared.until = began + USED * (ends - begins).total_seconds()
        return self._shared_pass()

    def _http(self, scheme: str, host: str, headers: Mapping[str, str], deadline: Deadline) -> Http:
        headers = {"Content-Type": "application/json", **headers}
        return Http([f"{scheme}://{host}"], headers, self._authority, deadline.left(), TOKEN_HEADER)


def _domain(text: str) -> dict[str, str]:
    return {"id" if ID.fullmatch(text) else "name": text}


def _endpoint(catalog: list[dict[str, Any]], login: Login, kind: str) -> str:
    for service in catalog:
        for endpoint in service["endpoints"] if service["type"] == kind else ():
            if (endpoint["interface"], endpoint["region"]) == (login.interface, login.region):
                url: str = endpoint["url"]
                return url.rstrip("/")
    raise Permanent(
        f"Keystone lists no {login.interface} endpoint for the service {kind} in {login.region}",
        cure=f"Compare with: openstack endpoint list --service {kind}",
    )
