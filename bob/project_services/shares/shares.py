"""Creates, lists, grows, snapshots and deletes a project's shares."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from typing import Any

from bob.clients.openstack import VOLUME, Json
from bob.errors import Permanent, UsageError
from bob.project_services import features
from bob.project_services.tenant import Tenant, check_name, ipv4, named
from bob.storage.tiers import SHARE
from bob.waiting import wait_for

GATEWAY, EXPORT, OWNER = "bob:shares", "export", "os-vol-tenant-attr:tenant_id"
MOST = 16  # of a project: each has its own CephFS client in the gateway
SECONDS, COPY_SECONDS = 300.0, 86400.0


class Failed(Permanent):
    """A volume or snapshot is in an error state."""


@dataclass(frozen=True)
class Snapshot:
    """A share's snapshot."""

    id: str
    name: str
    created: str


@dataclass(frozen=True)
class Share:
    """A share of `size` GiB. `export` is what guests mount, once the gateway serves it."""

    id: str
    name: str
    project: str
    size: int
    state: str
    export: str
    snapshots: list[Snapshot]


def _scope(tenant: Tenant) -> dict[str, str]:
    tenant.has(VOLUME)
    if tenant.api.token.document["project"]["id"] == tenant.project:
        return {}
    return {"all_tenants": "1"} | ({"project_id": tenant.project} if tenant.project else {})


def volumes(tenant: Tenant) -> list[Json]:
    """Return the volumes that are shares, oldest first."""
    if query := _scope(tenant):  # only admins may filter by type
        query["volume_type_id"] = named(tenant.volume_types, SHARE, "volume type")["id"]
    found = tenant.api.listed(VOLUME, "/volumes/detail", "volumes", **query)
    return sorted((e for e in found if e["volume_type"] == SHARE), key=lambda e: e["created_at"])


def _snapshots(tenant: Tenant, **query: str) -> list[Json]:
    return tenant.api.listed(VOLUME, "/snapshots", "snapshots", **_scope(tenant), **query)[::-1]


def listed(tenant: Tenant) -> list[Share]:
    """List the shares with their snapshots."""
    snapshots = _snapshots(tenant) if (found := volumes(tenant)) else []
    return [
        Share(
            each["id"],
            each["name"] or each["id"],
            each.get(OWNER, tenant.project),
            each["size"],
            each["status"],
            each["metadata"].get(EXPORT, ""),
            [
                Snapshot(one["id"], one["name"] or one["id"], f"{one['created_at'][:19]}Z")
                for one in snapshots
                if one["volume_id"] == each["id"]
            ],
        )
        for each in found
    ]


def _find(tenant: Tenant, name: str) -> Json:
    tenant.require(features.SHARES)
    return named(volumes(tenant), name, "share")


def _find_snapshot(tenant: Tenant, name: str) -> Json:
    share, _, snapshot = name.partition("@")
    return named(_snapshots(tenant, volume_id=_find(tenant, share)["id"]), snapshot, "snapshot")


def _await(
    tenant: Tenant, kind: str, ident: str, done: Callable[[Json], Any], seconds: float = SECONDS
) -> None:
    """Wait for a volume or snapshot. `done` gets {} once that is gone."""

    def look() -> bool:
        found = (tenant.api.find(VOLUME, f"/{kind}s/{ident}") or {}).get(kind, {})
        if found.get("status", "").startswith("error"):
            cure = "Ceph may be too small for it. See: bob service logs cinder"
            raise Failed(f"Cinder reports {found['status']} for {ident}", cure=cure)
        return bool(done(found))

    wait_for(look, what="the share", deadline=seconds, interval=0.5, longest=2, cure="bob doctor")


def _is_idle(found: Json) -> bool:
    return not found or found["status"] == "available"


def _await_new(tenant: Tenant, kind: str, ident: str, seconds: float = SECONDS) -> None:
    """Wait for a new volume or snapshot, and delete one that has failed."""
    try:
        _await(tenant, kind, ident, _is_idle, seconds)
    except Failed:
        tenant.api.ask(VOLUME, "DELETE", f"/{kind}s/{ident}", accept=(400, 404))
        raise


def add(tenant: Tenant, name: str, size: int, network: str = "", source: str = "") -> None:
    """Create a share, empty or from SHARE@SNAPSHOT, and wait until guests can mount it."""
    check_name(name)
    tenant.require(features.SHARES)
    if name in (known := [each["name"] for each in volumes(tenant)]):
        raise UsageError(f"the share {name} already exists", cure="See: bob share ls")
    if len(known) >= MOST:
        raise UsageError(f"the limit is {MOST} shares in a project")
    origin = _find_snapshot(tenant, source) if source else {}
    new = {"name": name, "volume_type": SHARE, "snapshot_id": origin.get("id")}
    with ExitStack() as undo:
        _ensure_gateway(tenant, network, undo)
        tenant.say(f"creating {name}")
        body = {"volume": new | {"size": size or origin["size"]}}
        ident = tenant.send(VOLUME, "POST", "volumes", body)["volume"]["id"]
        undo.pop_all()
    _await_new(tenant, "volume", ident, COPY_SECONDS if source else SECONDS)
    tenant.say("waiting for the NFS gateway")
    _await(tenant, "volume", ident, lambda found: not found or EXPORT in found["metadata"])


def reserve(tenant: Tenant, network: str, **more: Any) -> Json:
    """Create the port that holds the gateway's address."""
    idle: Json = {"device_owner": GATEWAY, "admin_state_up": False, "security_groups": []}
    return tenant.create("ports", name="shares", network_id=network, **idle, **more)


def _ensure_gateway(tenant: Tenant, network: str, undo: ExitStack) -> None:
    """Reserve the gateway's address: by default on the project's own network, or else its VMs'."""
    visible = [each for each in tenant.visible("networks") if each["subnets"]]
    usable = [each for each in visible if each["shared"] or each["project_id"] == tenant.project]
    chosen = [named(usable, network, "network")["id"]] if network else []
    if known := [each for each in tenant.ports if each["device_owner"] == GATEWAY]:
        if chosen not in ([], [known[0]["network_id"]]):
            where = ipv4(known[0])["ip_address"]
            raise UsageError(
                f"all the project's shares are at {where}", cure="Leave out --network."
            )
        return
    vms = [each for each in tenant.ports if each["device_owner"].startswith("compute:")]
    near = [each["network_id"] for each in tenant.interfaces() or vms]
    if len(found := {*(chosen or near or (each["id"] for each in usable))}) != 1:
        raise UsageError("it is unclear which network gets the shares", cure="Choose: --network")
    port = reserve(tenant, found.pop())
    undo.callback(tenant.delete, "ports", port["id"])
    if not ipv4(port):
        raise UsageError("Bob assigns no IPv4 addresses on that network", cure="Choose: --network")


def grow(tenant: Tenant, name: str, size: int) -> None:
    """Raise a share's size, while it is in use."""
    if size < (found := _find(tenant, name))["size"]:
        cure = "Give the new total size."
        raise UsageError(f"{name} has {found['size']} GiB and cannot shrink", cure=cure)
    if size > found["size"]:
        tenant.send(
            VOLUME, "POST", f"volumes/{found['id']}/action", {"os-extend": {"new_size": size}}
        )
        _await(tenant, "volume", found["id"], _is_idle)
        if _find(tenant, name)["size"] != size:
            raise Permanent(f"Ceph is too small for {size} GiB", cure="See: bob storage status")


def snapshot(tenant: Tenant, name: str, label: str) -> None:
    """Take a snapshot."""
    ident = _find(tenant, name)["id"]
    if any(each["name"] == label for each in _snapshots(tenant, volume_id=ident)):
        raise UsageError(f"{name} already has a snapshot {label}", cure="Choose another name.")
    made = tenant.send(
        VOLUME, "POST", "snapshots", {"snapshot": {"volume_id": ident, "name": label}}
    )
    _await_new(tenant, "snapshot", made["snapshot"]["id"])


def release(tenant: Tenant, ident: str) -> None:
    """Allow a share's deletion, which its Cinder driver otherwise refuses."""
    tenant.send(VOLUME, "POST", f"volumes/{ident}/metadata", {"metadata": {"delete": "yes"}})


def remove(tenant: Tenant, name: str) -> None:
    """Delete a share with its snapshots, or only SHARE@SNAPSHOT."""
    if "@" in name:
        kind, ident = "snapshot", _find_snapshot(tenant, name)["id"]
    else:
        kind, ident = "volume", _find(tenant, name)["id"]
        release(tenant, ident)
    tenant.send(VOLUME, "DELETE", f"{kind}s/{ident}", cascade="true")
    _await(tenant, kind, ident, lambda found: not found)
