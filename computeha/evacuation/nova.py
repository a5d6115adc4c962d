"""A Nova API client that reads a host's state and executes planned calls.

The meaning of the responses was measured with microversions 2.93 and 2.94.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial
from http import HTTPStatus
from typing import Any

from bob.clients.http import Unreachable
from bob.clients.openstack import COMPUTE, NOVA_VERSION, Client, session
from bob.errors import Permanent
from computeha.evacuation.facts import (
    Call,
    HostFacts,
    Instance,
    Move,
    MoveState,
    Service,
    Verb,
    Vm,
    VmState,
)

# Released under these names.
Entrance, Login, Pass, VERSION = session.ServiceClient, session.Login, session.Pass, NOVA_VERSION

# Later versions sort the list, and silently omit the records of an unresponsive database.
MOVES_VERSION = "2.58"
REASON = 255  # characters
SOFT_DELETED, POWERING_OFF = "soft-delete", "powering-off"
Record = Mapping[str, Any]

# Any other status counts as in progress, including any that a later Nova adds.
MOVE_STATES = {
    "done": MoveState.DONE,
    "completed": MoveState.OVER,
    "failed": MoveState.FAILED,
    "error": MoveState.FAILED,
    "cancelled": MoveState.FAILED,
}
VM_STATES = {state.value: state for state in VmState}
EVACUATION, LIVE = "evacuation", "live-migration"

# VM metadata keys set by tenants or operators. `HA_Enabled` is Masakari's.
WANTED, PRIORITY = ("ha", "HA_Enabled"), "ha_priority"
TPM = "bob-tpm"  # Nova does not show a TPM that a VM gets from its image
TOGETHER = "bob-together"  # nor does its list of VMs show their server groups
LOCAL_DISK = "it has a local disk"
NO = ("off", "false", "no", "0")
NUMBER = re.compile(r"-?[0-9]{1,9}")


class NovaApi:
    """The HTTP implementation of `leader.evacuator.Nova`.

    `login` has the fields of `Login`. `shared_disks(host)`: every host can reach the disks of that
    host's VMs. `timeout` limits a request, in seconds, including any login that it needs.
    """

    def __init__(
        self,
        login: Mapping[str, str],
        shared_disks: Callable[[str], bool] = lambda host: False,
        timeout: float = 10.0,
    ) -> None:
        self._api = Client(login, timeout=timeout)
        self._nova = self._api.service(COMPUTE)
        self._ask = partial(self._api.request, COMPUTE)
        self._shared_disks = shared_disks
        self._hosts: dict[str, str] = {}

    def hosts(self) -> frozenset[str]:
        return frozenset(self._services())

    def renew_token(self, within: float) -> None:
        self._nova.renew(within)

    def look(self, host: str) -> HostFacts:
        try:
            service = self._service(host)
            if service is None:
                return HostFacts(None)
            shared = self._shared_disks(host)
            listed = (read_vm(each, shared_disks=shared) for each in self._servers(service.host))
            vms = tuple(replace(vm, stopping=self._is_stopping(vm)) for vm in listed)
            moves = [read_move(record) for record in self._migrations(service.host)]
        except KeyError as missing:
            raise Permanent(
                f"Nova's response lacks {missing}",
                cure="Its user needs the admin role: bob ha nova",
            ) from missing
        return HostFacts(service, vms, tuple(move for move in moves if move))

    def instance(self, vm: str) -> Instance | None:
        """Look up a VM, or return None if it does not exist."""
        answer = self._ask("GET", f"/servers/{vm}", accept=(HTTPStatus.NOT_FOUND,))
        if answer.status == HTTPStatus.NOT_FOUND:
            return None
        try:
            record = answer.json()["server"]
            found = read_vm(record, shared_disks=True)
            by_user = found.state is VmState.STOPPED and not self._has_died(vm)
            host = host_name(record["OS-EXT-SRV-ATTR:host"])
        except KeyError as missing:
            raise Unreachable(f"Nova's response lacks {missing}", sent=False) from missing
        return Instance(found, host, opts_out(record), by_user)

    def _has_died(self, vm: str) -> bool:
        """Return whether a stopped VM has died, as opposed to being stopped by a user.

        Its last action is then a failed reboot, an evacuation, or a stop without a user, which
        nova-compute records when it finds a VM dead.
        """
        action, by_user = self._last_action(vm)
        return action in ("reboot", "evacuate") or (action == "stop" and not by_user)

    def _is_stopping(self, vm: Vm) -> bool:
        """Return whether a user's stop is pending. Nova's stop of a dead VM has the same task."""
        return vm.task == POWERING_OFF and self._last_action(vm.id) == ("stop", True)

    def _last_action(self, vm: str) -> tuple[str, bool]:
        """Return the name of a VM's latest action, if any, and whether a user requested it."""
        path = f"/servers/{vm}/os-instance-actions"
        answer = self._ask("GET", path, query={"limit": 1}, accept=(HTTPStatus.NOT_FOUND,))
        found = [] if answer.status == HTTPStatus.NOT_FOUND else answer.json()["instanceActions"]
        return (found[0]["action"], bool(found[0]["user_id"])) if found else ("", False)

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
            case Verb.FORGET:  # refused while the host has VMs
                self._ask("DELETE", service, accept=(HTTPStatus.NOT_FOUND,))
            case Verb.EVACUATE:
                only = {"host": self._hosts.get(call.target, call.target)} if call.target else {}
                self._ask("POST", server, {"evacuate": only})
            case Verb.MIGRATE:
                anywhere = {"host": None, "block_migration": "auto"}
                self._ask("POST", server, {"os-migrateLive": anywhere})
            case Verb.RESET:
                self._ask("POST", server, {"os-resetState": {"state": "error"}})
            case Verb.RESTART:  # also starts a stopped VM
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
        """Return the nova-compute services, keyed by node name."""
        answer = self._ask("GET", "/os-services", query={"binary": "nova-compute"})
        found = {host_name(each["host"]): each for each in answer.json()["services"]}
        self._hosts = {name: each["host"] for name, each in found.items()}
        return found

    def _servers(self, host: str) -> list[Mapping[str, Any]]:
        """List the VMs that Nova has assigned to the host.

        Nova's server list silently omits the VMs of an unresponsive database, so trusting it would
        leave them down. It is cross-checked against the hypervisor's list, which fails instead.
        """
        listed = self._api.listed(COMPUTE, "/servers/detail", "servers", all_tenants=1, host=host)
        found = {each["id"]: each for each in listed}
        for missing in self._placed(host) - found.keys():
            if (answer := self._api.find(COMPUTE, f"/servers/{missing}")) is not None:
                found[missing] = answer["server"]
        return [
            each
            for each in found.values()
            if each["OS-EXT-SRV-ATTR:host"] == host and each["OS-EXT-STS:vm_state"] != SOFT_DELETED
        ]

    def _placed(self, host: str) -> set[str]:
        """Return the ids of the VMs on the hypervisor that has the host's name, if any."""
        name = host_name(host)
        answer = self._ask(
            "GET",
            "/os-hypervisors",
            accept=(HTTPStatus.NOT_FOUND,),
            query={"hypervisor_hostname_pattern": name, "with_servers": "true"},
        )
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
        answer = self._ask("GET", "/os-migrations", query=params, version=MOVES_VERSION)
        found: list[Mapping[str, Any]] = answer.json()["migrations"]
        return found


def host_name(host: str | None) -> str:
    """Convert Nova's host name, which may include a domain, to the node name."""
    return (host or "").partition(".")[0]


def read_service(record: Record) -> Service:
    """Parse a record from /os-services."""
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
    """Parse a record from /servers/detail. `shared_disks`: every host can reach all VM disks."""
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
        together=together(record),
    )


def together(record: Record) -> str:
    """Return the VM's group of `bob launch --together`, as PROJECT/NAME, or ""."""
    name = record.get("metadata", {}).get(TOGETHER)
    return f"{record['tenant_id']}/{name}" if name else ""


def unfit(record: Record, *, shared_disks: bool) -> str:
    """Return why the VM cannot or should not be evacuated, or "" if it can."""
    flavor, metadata = record["flavor"], record["metadata"]
    if opts_out(record):
        return "its metadata opts out of HA"
    if TPM in metadata or any(n.startswith("hw:tpm_") for n in flavor.get("extra_specs") or ()):
        return "its TPM state is on the host"
    # Nova would silently start it with an empty disk or a fresh copy of its image.
    if not shared_disks and (record["image"] or flavor["ephemeral"]):
        return LOCAL_DISK
    return ""


def opts_out(record: Record) -> bool:
    """Whether the VM's metadata turns HA off."""
    return any(record["metadata"].get(name, "").lower() in NO for name in WANTED)


def read_move(record: Record) -> Move | None:
    """Parse a record from /os-migrations. Return None unless an evacuation or live migration."""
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
