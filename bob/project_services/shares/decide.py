"""Decides a gateway's exports and its rights in Ceph, and what is wrong with a share. Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from bob.clients.openstack import Json
from bob.project_services.shares.shares import GATEWAY, MOST, OWNER
from bob.project_services.tenant import NAME
from bob.storage.optional import DATA
from healthcheck.findings import Finding, Level

FULL, LAST_NUMBER = 0.98, 65535
LOST, NO_ADDRESS, IS_FULL = "CephFS does not have it", "has no reserved address", "is full"
CURES = {
    LOST: "Backups do not hold shares. Delete it: bob share rm",
    NO_ADDRESS: "Check the project's port quota. For a new address, as a member: "
    f"openstack port create --device-owner {GATEWAY} --network NAME shares",
    IS_FULL: "Delete files, or: bob share grow",
}


def exporting(old: Json, volumes: Sequence[Json], subvolumes: Mapping[str, Json]) -> Json:
    """Return a gateway's configuration with these shares.

    An export keeps its name and number, since mounts depend on them.
    """
    ids, last = {each["id"] for each in volumes}, old["last"]
    found = {i: e for i, e in old["exports"].items() if i in ids and subvolumes.get(i) != {}}
    for each in volumes:
        if each["id"] not in found and len(found) < MOST and (info := subvolumes.get(each["id"])):
            name, numbers = each["name"] or "", {e["number"] for e in found.values()}
            taken = name in ids or any(e["name"] == name for e in found.values())
            while (last := last % LAST_NUMBER + 1) in numbers:
                pass
            found[each["id"]] = {
                "number": last,
                "name": name if NAME.fullmatch(name) and not taken else each["id"],
                "path": info["path"],
                "namespace": info["pool_namespace"],
            }
    return old | {"exports": dict(sorted(found.items())), "last": last}


def caps(config: Json) -> dict[str, str]:
    """Return a gateway's caps: its shares, and its list of NFS clients."""
    exports = config["exports"].values()
    spaces = sorted({config["user"], *(each["namespace"] for each in exports)})
    return {
        "mon": "allow r",
        "mds": ", ".join(f"allow rw path={each['path']}" for each in exports),
        "osd": ", ".join(f"allow rw pool={DATA} namespace={each}" for each in spaces),
    }


def fault(volume: Json, info: Json | None, served: Collection[str]) -> str:
    """Return what is wrong with a share, or "". `info` is None if unknown.

    `served` has the projects whose gateway has an address.
    """
    if volume["status"] == "deleting":
        return ""
    if info == {}:
        return LOST
    if volume[OWNER] not in served:
        return NO_ADDRESS
    return IS_FULL if info and info["bytes_used"] >= FULL * volume["size"] * 2**30 else ""


def finding(volume: Json, project: str, what: str) -> Finding:
    """Describe a `fault`."""
    subject = f"share {(volume['name'] or volume['id'])[:64]!r} of {project!r}"
    return Finding(Level.WARNING, subject, what, CURES[what], code=volume["id"])
