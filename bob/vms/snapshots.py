"""A snapshot is Nova's image of the root disk, and a Cinder snapshot of each volume.

nova-compute takes them together (sidecars/compute/snapshots.py), and names the latter after the
image's id.
"""

from __future__ import annotations

import json
import re
import secrets
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from openstack.exceptions import ConflictException, SDKException

from bob.cloud import access
from bob.cloud.defaults import Cloud
from bob.errors import BobError, Permanent, UsageError
from bob.vms import actions, machines, sizes, volumes
from bob.vms.session import Session

MARK, COUNT = "bob_snapshot", "bob_volumes"
NAME = re.compile(r"\w[\w .:-]{0,62}")


@dataclass(frozen=True)
class Snapshot:
    """A VM snapshot. One taken with Horizon or the openstack client has only the root disk."""

    image: Any

    @property
    def by_bob(self) -> bool:
        """Whether Bob took this snapshot.

        The marker includes the image's name, because other images inherit it after a rollback.
        """
        return bool(
            machines.properties(self.image).get(MARK, "").rpartition("/")[0] == self.image.name
        )

    @property
    def name(self) -> str:
        """The snapshot's name. Bob names the image VM@NAME."""
        return str(self.image.name.rpartition("@")[2] if self.by_bob else self.image.name)

    @property
    def mapped(self) -> list[str]:
        """The ids of the Cinder snapshots that Nova itself took of a volume-backed VM."""
        listed = json.loads(machines.properties(self.image).get("block_device_mapping", "[]"))
        return [each["snapshot_id"] for each in listed if each.get("snapshot_id")]

    def parts(self, cloud: Cloud) -> list[Any]:
        """Return the existing Cinder snapshots of the volumes, other than those in `mapped`."""
        if not (self.expected and access.has(cloud, access.VOLUMES)):
            return []
        found = cloud.block_storage.snapshots(
            name=self.image.id, all_projects=access.is_admin(cloud)
        )
        return [each for each in found if each.project_id == self.image.owner_id]

    @property
    def expected(self) -> int:
        """The number of parts in a complete snapshot."""
        return int(machines.properties(self.image).get(COUNT, 0)) if self.by_bob else 0

    def all_parts(self, cloud: Cloud) -> list[Any]:
        """Return all parts. Raises `Permanent` if the snapshot is incomplete."""
        found = [each for each in self.parts(cloud) if each.status == "available"]
        incomplete = f"the snapshot {self.name} is incomplete"
        if self.image.status != "active":
            raise Permanent(
                f"{incomplete}: its image is {self.image.status}",
                cure="If it is no longer in progress, it was interrupted: take another.",
            )
        if len(found) != self.expected:
            raise Permanent(
                f"{incomplete}: it has {len(found)} of {self.expected} volumes",
                cure="Volumes need a root disk on Ceph, and an up-to-date cloud: bob deploy cloud",
            )
        return found


def listed(cloud: Cloud, server: Any) -> list[Snapshot]:
    """List a VM's snapshots, oldest first.

    Only the VM's project is searched, since any project could put the VM's id on its own image.
    """
    found = cloud.image.images(owner=server.project_id, sort="created_at:asc")
    return [Snapshot(each) for each in found if each.instance_uuid == server.id]


def find(cloud: Cloud, server: Any, name: str) -> Snapshot:
    """Return the latest snapshot with this name or id ("" for any). Raises `UsageError`."""
    known = listed(cloud, server)
    if found := [each for each in known if name in ("", each.name, each.image.name, each.image.id)]:
        return found[-1]
    raise UsageError(
        f"{server.name} has no snapshot {name}".strip(),
        cure=f"Available: {', '.join(each.name for each in known) or 'none'}.",
    )


def take(session: Session, server: Any, name: str) -> Snapshot:
    """Snapshot a VM, named after the current time by default. A failed snapshot is deleted."""
    cloud, name = session.cloud, name or time.strftime("%Y%m%d-%H%M%S", time.gmtime())
    if not NAME.fullmatch(name):
        raise UsageError(
            f"{name!r} is not a valid snapshot name",
            cure="Use up to 63 letters, digits, spaces and . : _ -",
        )
    if name in (each.name for each in listed(cloud, server)):
        raise UsageError(f"{server.name} already has a snapshot {name}", cure="Use another name.")
    sizes.check_image(cloud, sizes.root_disks([server]))
    warn_of_ephemeral(session, server)
    disks = volumes.attached(cloud, server) if (server.image or {}).get("id") else []
    volumes.check_snapshots(cloud, disks)
    full = f"{server.name[:150]}@{name}"
    metadata = {
        MARK: f"{full}/{secrets.token_hex(4)}",
        COUNT: str(sum(each.name != volumes.CD for each in disks)),
        "instance_uuid": server.id,
    }
    answer = actions.request(session, server, {"createImage": {"name": full, "metadata": metadata}})
    made = Snapshot(cloud.image.get_image(answer.json()["image_id"]))
    server = actions.settled(session, server, "snapshotting")
    try:
        if error := actions.failure(session, server, "snapshotting", answer):
            raise error
        made = Snapshot(cloud.image.get_image(made.image.id))
        for each in made.mapped:
            volumes.idle(cloud.block_storage.get_snapshot, each)
        made.all_parts(cloud)
    except (Permanent, SDKException):
        with suppress(BobError, SDKException):
            remove(cloud, made)
        raise
    return made


def warn_of_ephemeral(session: Session, server: Any) -> None:
    """Warn if the VM has an ephemeral disk: Nova's snapshot holds only the root disk."""
    if server.flavor.get("ephemeral"):
        session.warn(f"a snapshot or a clone of {server.name} lacks its flavor's ephemeral disk")


def remove(cloud: Cloud, snapshot: Snapshot) -> None:
    """Delete a snapshot, with its image last so that a rerun can find the remaining parts."""
    _remove_parts(cloud, snapshot)
    cloud.image.delete_image(snapshot.image.id)


def _remove_parts(cloud: Cloud, snapshot: Snapshot) -> None:
    parts = snapshot.parts(cloud)
    for ident in snapshot.mapped if snapshot.by_bob else ():
        part = volumes.idle(cloud.block_storage.get_snapshot, ident)
        parts += [part] if part and part.project_id == snapshot.image.owner_id else []
    for part in parts:
        if part.status != "deleting":
            cloud.block_storage.delete_snapshot(part.id)
    for part in parts:
        if volumes.idle(cloud.block_storage.get_snapshot, part.id):
            raise Permanent(f"the snapshot {snapshot.name} is in use", cure="Delete its clones.")


def deleted_with(cloud: Cloud, servers: Sequence[Any]) -> list[Snapshot]:
    """List the snapshots that are deleted with these VMs: only those that Bob took."""
    return [each for server in servers for each in listed(cloud, server) if each.by_bob]


def remove_vms(session: Session, servers: Sequence[Any], theirs: Sequence[Snapshot]) -> None:
    """Delete VMs with their snapshots: first volume snapshots, then VMs, then images.

    Cinder cannot delete a volume that has snapshots, nor Zed's Glance an image that a VM runs from.
    """
    locked = [each.name for each in servers if each.is_locked]
    if locked and not access.is_admin(session.cloud):
        raise UsageError(f"{locked[0]} is locked", cure=f"openstack server unlock {locked[0]}")
    for each in theirs:
        _remove_parts(session.cloud, each)
    machines.remove(session.cloud, servers)
    for each in theirs:
        discard_image(session, each.image)


def discard(session: Session, snapshot: Snapshot) -> None:
    """Delete a temporary snapshot, or warn if it has clones, which prevents that on Zed."""
    try:
        remove(session.cloud, snapshot)
    except (Permanent, ConflictException):
        session.warn(f"the snapshot {snapshot.name} stays, because the clone uses it")


def discard_image(session: Session, image: Any) -> None:
    """Delete an image, or warn if it is in use. Ceph keeps the data while a clone needs it."""
    try:
        session.cloud.image.delete_image(image.id)
    except ConflictException:
        session.warn(f"Glance keeps the image {image.name}, because a VM uses it")


def rollback(session: Session, server: Any, snapshot: Snapshot) -> Any:
    """Roll a VM back to a snapshot. A rerun finishes an interrupted rollback.

    Volumes added since the snapshot are left unchanged.
    """
    cloud, ran = session.cloud, server.status == actions.ACTIVE
    parts = {each.volume_id: each for each in snapshot.all_parts(cloud)}
    if reason := _obstacle(cloud, server, list(parts.values())):
        raise UsageError(
            f"{server.name} cannot be rolled back to {snapshot.name}: {reason}",
            cure=f"Start a copy instead: bob vm clone {server.name} --snapshot {snapshot.image.id}",
        )
    if parts:
        server = actions.stop(session, server)
    body = {"rebuild": {"imageRef": snapshot.image.id}}
    server = actions.act(session, server, "rolling back", body, actions.ACTIVE, actions.STOPPED)
    owned = {each.volume: each.owned for each in volumes.attached(cloud, server)}
    # Detached volumes go first, so that each volume gets its device name back.
    for volume in sorted(parts, key=owned.__contains__):
        session.say(f"rolling back the volume {volume}")
        if volume in owned:
            volumes.detach(cloud, server, volume)
        cloud.block_storage.revert_volume_to_snapshot(volume, parts[volume].id)
        volumes.idle(cloud.block_storage.get_volume, volume)
        volumes.attach(cloud, server, volume, owned=owned.get(volume, False))
    return actions.start(session, server) if ran else server


def _obstacle(cloud: Cloud, server: Any, parts: Sequence[Any]) -> str:
    if not (server.image or {}).get("id"):
        return "it boots from a volume"
    if machines.TPM in server.metadata:
        return "Nova cannot rebuild a VM with a TPM"
    if server.flavor.get("ephemeral"):
        return "that would erase its flavor's ephemeral disk, which no snapshot holds"
    for part in parts:
        volume = cloud.block_storage.get_volume(part.volume_id)
        others = cloud.block_storage.snapshots(volume_id=volume.id)
        if any(each.created_at > part.created_at for each in others):
            return "a volume reverts only to its latest snapshot, so delete the later ones first"
        if volume.size != part.size:
            return "one of its volumes has grown since"
        if any(each["server_id"] != server.id for each in volume.attachments):
            return "one of its volumes is attached to another VM now"
    return ""
