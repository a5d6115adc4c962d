"""Clones a VM. The new disks are copy-on-write clones of a snapshot."""

from __future__ import annotations

import secrets
from contextlib import ExitStack
from dataclasses import replace
from typing import Any

from bob.cloud import access, guest, networks
from bob.errors import UsageError
from bob.vms import launch, machines, snapshots, volumes
from bob.vms.machines import Machine
from bob.vms.nics import Nic
from bob.vms.session import Session
from bob.vms.ssh_key import Key

INHERITED = (guest.FINISHED, machines.IMAGE, machines.USER, machines.TPM, "ha", "ha_priority")


def key_of(session: Session, server: Any) -> Key | None:
    """Return the key that the VM was launched with, if this login may read it."""
    cloud = session.cloud
    if not server.key_name or not (
        access.is_admin(cloud) or server.user_id == cloud.current_user_id
    ):
        return None
    found = cloud.compute.find_keypair(server.key_name, user_id=server.user_id)
    return Key(found.public_key) if found else None


def clone(session: Session, server: Any, name: str, snapshot: str, key: Key | None) -> Machine:
    """Clone a VM with the same size, networks and security groups, but new addresses."""
    cloud = session.cloud
    ports = sorted(cloud.network.ports(device_id=server.id), key=lambda each: each.created_at)
    if not ports:
        raise UsageError(f"{server.name} has no NIC", cure="Use: openstack server create --image")
    known, _ = networks.of_project(cloud)
    drives = [each for each in volumes.attached(cloud, server) if each.name != volumes.CD]
    request = launch.LaunchRequest(
        names=session.free_names(name),
        size=machines.size_of(server),
        nics=tuple(Nic(networks.named(known, port.network_id)) for port in ports),
        key=key,
        groups=tuple(ports[0].security_group_ids),
        metadata={key: value for key, value in server.metadata.items() if key in INHERITED},
        specs=server.flavor.get("extra_specs") or {},
        on_ceph=session.on_ceph,
    )
    flavor = launch.check(cloud, request, session.warn, volumes=sum(each.size for each in drives))
    with ExitStack() as stack:
        if snapshot:
            source = snapshots.find(cloud, server, snapshot)
            snapshots.warn_of_ephemeral(session, server)
        else:
            source = snapshots.take(session, server, f"clone-{secrets.token_hex(3)}")
            stack.callback(snapshots.discard, session, source)
        order = {each.volume: number for number, each in enumerate(drives)}
        parts = sorted(source.all_parts(cloud), key=lambda p: order.get(p.volume_id, len(order)))
        disks = tuple(volumes.mapping("snapshot", each.size, each.id) for each in parts)
        return session.create(replace(request, disks=disks), source.image, flavor)[0]
