"""What the cluster knows of its storage, and how the leader asks it.

bob/storage/ceph           the record: monitors and disks. Only the robot writes it.
bob/storage/osds/…         the disks of a large record: see `shards`
bob/secret/ceph/<entity>   keys, one for each daemon and user
"""

from __future__ import annotations

import base64
import json
import secrets as random
import struct
import time
import uuid
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Any, Protocol

from pydantic import BaseModel, ConfigDict, Field, ValidationError

from bob.clients.ceph import ADMIN, Ceph
from bob.clients.consul import Consul, KvEntry
from bob.errors import UsageError
from bob.keys import CEPH_KEYS, STORAGE
from bob.operations.step import LeaderContext
from bob.state.cluster_records import ClusterRecords
from bob.state.view import ClusterView
from bob.storage import shards
from bob.storage.placement import COPIES

NAME = "ceph"
RECORD = f"{STORAGE}{NAME}"
SCOPE = f"service/{NAME}"
"""Held by whatever changes monitors or disks."""
KEY_BYTES = 16
VERSION = 1
"""Rises when the robot has to deploy an existing storage again. 1: OSDs are found by label."""


class Osd(BaseModel):
    """A disk in use. `disk` is its stable name on the host, or file:10GB; `id` is Ceph's number,
    None until Ceph knows it."""

    model_config = ConfigDict(frozen=True, extra="ignore")

    node: str
    disk: str
    size: int
    id: int | None = None
    identity: str = ""
    """The disk's WWID or serial, if it has one."""
    inventory_name: str = ""
    """The entry of the inventory that it was taken by, whatever that name leads to today."""
    drained: bool = False
    """Of a retired one: Ceph called it safe to destroy just before it was stopped."""


class Host(BaseModel):
    """What settings depend on. `emulated`: a container, whose memory is that of its machine. `aes`:
    its processor can encrypt.

    `joined`: all that it had to do to become a part of the storage is done.
    """

    model_config = ConfigDict(frozen=True, extra="ignore")

    memory: int = 0
    emulated: bool = False
    aes: bool = False
    joined: bool = False
    refused: tuple[str, ...] = ()
    """Why disks that the inventory names are not in use."""


class Storage(BaseModel):
    """The record. `founded`: its monitors have agreed once, so nobody may begin another cluster.

    `mons` has the address of each monitor, `osds` the disks by the UUID by which Ceph knows them.
    """

    model_config = ConfigDict(frozen=True, extra="ignore")

    fsid: str = Field(default_factory=lambda: str(uuid.uuid4()))
    founded: bool = False
    ready: bool = False
    """It has worked once: from now on somebody looks whether it still does."""
    planned: str = ""
    """The operation that looked at the hosts last."""
    mons: Mapping[str, str] = Field(default_factory=dict)
    hosts: Mapping[str, Host] = Field(default_factory=dict)
    osds: Mapping[str, Osd] = Field(default_factory=dict)
    retired: Mapping[str, Osd] = Field(default_factory=dict)
    """OSDs that are stopped for good. They are purged once Ceph says that this is safe."""
    classes: Mapping[str, str] = Field(default_factory=dict)
    """The device class of each pool; a pool without one uses all disks."""
    zones: Mapping[str, str] = Field(default_factory=dict)
    """The zone of each host, while pools are spread over zones."""
    keyed: tuple[str, ...] | None = None
    """The servers that were last given the admin key; None if an older Bob has done that."""
    copies: int = COPIES
    """The pools' replicas: fewer only if Ceph began on a single host. It never falls."""
    min_copies: int = COPIES - 1
    """The replicas that I/O needs. It rises once the new replicas are there."""
    version: int = 0
    """The `VERSION` that the hosts were last deployed with."""

    @property
    def mon_host(self) -> str:
        """The monitors as ceph.conf names them."""
        return ",".join(f"[v2:{a}:3300/0,v1:{a}:6789/0]" for a in self.mons.values())

    def joined_by(self, nodes: Iterable[str]) -> Storage:
        """The record when all works, with these hosts."""
        hosts = {n: self.hosts.get(n, Host()).model_copy(update={"joined": True}) for n in nodes}
        return self.model_copy(update={"ready": True, "hosts": {**self.hosts, **hosts}})

    def retiring(self, keys: Collection[str], *, drained: bool = False) -> Storage:
        """The record when these OSDs are retired."""
        osds = {key: osd for key, osd in self.osds.items() if key not in keys}
        gone = {
            key: osd.model_copy(update={"drained": drained})
            for key, osd in self.osds.items()
            if key in keys and osd.id is not None
        }
        return self.model_copy(update={"osds": osds, "retired": {**self.retired, **gone}})

    def purged(self, keys: Collection[str]) -> Storage:
        """The record when Ceph has forgotten these retired OSDs."""
        left = {key: osd for key, osd in self.retired.items() if key not in keys}
        return self.model_copy(update={"retired": left})

    def without(self, node: str) -> Storage:
        """The record when a host has left."""

        def others(found: Mapping[str, Any]) -> dict[str, Any]:
            return {name: one for name, one in found.items() if name != node}

        osds = {key: osd for key, osd in self.osds.items() if osd.node != node}
        changes = {"mons": others(self.mons), "hosts": others(self.hosts), "osds": osds}
        return self.model_copy(update=changes)

    def disks_of(self, node: str) -> dict[str, Osd]:
        """The disks of one host, by UUID."""
        return {key: osd for key, osd in self.osds.items() if osd.node == node}


def of_view(view: ClusterView) -> Storage | None:
    """The storage of a cluster; None when it has none, or a newer Bob has written it."""
    return of_documents(view.storage)


def of_documents(documents: shards.Documents) -> Storage | None:
    """The same, from what is below `bob/storage/`."""
    try:
        return parse(shards.joined(documents[NAME], documents)) if documents.get(NAME) else None
    except ValueError:
        return None


def stored(consul: Consul) -> Storage | None:
    """The same, read from Consul."""
    return of_documents(_documents(consul, consul.kv.get(RECORD)))


def _documents(consul: Consul, record: KvEntry | None) -> shards.Documents:
    if record and shards.names(record.json()):
        return {entry.key.removeprefix(STORAGE): entry.json() for entry in consul.kv.list(STORAGE)}
    return {NAME: record.json()} if record else {}


def parse(found: Mapping[str, Any]) -> Storage | None:
    """The record, as Consul has it."""
    try:
        return Storage.model_validate(found)
    except ValidationError:
        return None


class Holder(Protocol):
    """Whoever can read and change what the cluster knows: a leader, or who brings one back."""

    @property
    def consul(self) -> Consul:
        """Consul of the mgmt network."""

    @property
    def records(self) -> ClusterRecords:
        """The cluster's own description."""


def find(context: Holder) -> Storage | None:
    """The record now; None without storage."""
    return stored(context.consul)


def read(context: Holder) -> Storage:
    """The same. Raises `UsageError` without storage."""
    found = find(context)
    if found is None:
        raise UsageError("this cluster has no Ceph", cure="Deploy it: bob deploy ceph")
    return found


def change(context: Holder, changed: Callable[[Storage], Storage]) -> Storage:
    """Make of the record what `changed` makes of it as it is now; the first one is empty."""

    unused: set[str] = set()

    def new(entry: KvEntry | None) -> str:
        documents = _documents(context.consul, entry)
        record = documents.get(NAME, {})
        known = Storage.model_validate(shards.joined(record, documents))
        before = {name: documents[name] for name in shards.names(record)}
        text, written = shards.split(changed(known).model_dump(mode="json"), before)
        for name, content in written.items():
            context.records.put(STORAGE + name, content)
        unused.update(before, written)
        unused.difference_update(shards.names(json.loads(text)))
        return text

    context.records.change(RECORD, new)
    for name in unused:  # only now is it certain that no record lists them
        context.records.put(STORAGE + name, None)
    return read(context)


def update(context: Holder, **fields: Any) -> Storage:
    """Set fields of the record."""
    return change(context, lambda now: now.model_copy(update=fields))


def keys_of(context: LeaderContext, entities: Iterable[str]) -> dict[str, str]:
    """The keys of these daemons and users; what has none gets one."""
    found = {}
    for entity in entities:
        place = CEPH_KEYS + entity
        context.records.change(place, lambda entry: entry.value if entry else new_key())
        entry = context.consul.kv.get(place)
        found[entity] = entry.value.decode() if entry else ""
    return found


def new_key() -> str:
    """A fresh key as Ceph writes them: its kind, its time, its length, and random bytes."""
    head = struct.pack("<HIIH", 1, int(time.time()), 0, KEY_BYTES)
    return base64.b64encode(head + random.token_bytes(KEY_BYTES)).decode()


def working(consul: Consul) -> tuple[Storage, Ceph] | None:
    """The storage and its client, for those who only look; None until it has worked once."""
    storage, key = stored(consul), consul.kv.get(CEPH_KEYS + ADMIN)
    if storage is None or key is None or not storage.ready:
        return None
    return storage, Ceph(storage.mon_host, key.value.decode())


def ceph(context: LeaderContext) -> Ceph:
    """Ceph, asked with every right. Raises `LockLost` when another agent leads by now."""
    context.leader.leadership()
    return Ceph(read(context).mon_host, keys_of(context, [ADMIN])[ADMIN])
