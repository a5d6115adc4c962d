"""The Ceph record in Consul KV, and the Ceph clients built from it.

bob/storage/ceph           the record: monitors and OSDs. Only the robot writes it.
bob/storage/osds/…         the OSDs of a large record; see `shards`
bob/secret/ceph/<entity>   one key per daemon and user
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
from bob.storage.placement import COPIES, POOLS

NAME = "ceph"
RECORD = f"{STORAGE}{NAME}"
SCOPE = f"service/{NAME}"
"""The scope locked by every operation that changes monitors or OSDs."""
KEY_BYTES = 16
VERSION = 1
"""Increment to make the robot redeploy an existing Ceph. Version 1 finds OSDs by label."""


class Db(BaseModel):
    """The partition of `size` bytes on an SSD that holds an OSD's DB and WAL."""

    model_config = ConfigDict(frozen=True, extra="ignore")

    disk: str
    size: int
    identity: str = ""


class Pool(BaseModel):
    """A pool besides `POOLS`. A `bulk` one holds data; with data `chunks` it is erasure-coded."""

    model_config = ConfigDict(frozen=True, extra="ignore")

    application: str = "rbd"
    bulk: bool = False
    chunks: int = 0


class Osd(BaseModel):
    """The record of one OSD.

    `disk` is the disk's stable name on the host, or a file such as `file:10GB`. `id` is None until
    Ceph has assigned one.
    """

    model_config = ConfigDict(frozen=True, extra="ignore")

    node: str
    disk: str
    size: int
    id: int | None = None
    identity: str = ""
    """The disk's WWID or serial, if it has one."""
    inventory_name: str = ""
    """The inventory entry that selected the disk, even if it now resolves to another one."""
    drained: bool = False
    """For a retired OSD: Ceph reported it safe to destroy just before it was stopped."""
    db: Db | None = None


class Host(BaseModel):
    """The facts about a host that its Ceph settings depend on.

    `emulated` means a container, which reports the memory of the underlying machine. `aes` means
    that the CPU has AES instructions. `joined` means that the host's Ceph setup is complete.
    """

    model_config = ConfigDict(frozen=True, extra="ignore")

    memory: int = 0
    emulated: bool = False
    aes: bool = False
    joined: bool = False
    refused: tuple[str, ...] = ()
    """Why disks that the inventory names are not in use."""


class Storage(BaseModel):
    """The Ceph record.

    `founded` is set once the monitors have formed a quorum, after which no new Ceph cluster may be
    bootstrapped. `mons` holds each monitor's address, and `osds` the OSDs by UUID.
    """

    model_config = ConfigDict(frozen=True, extra="ignore")

    fsid: str = Field(default_factory=lambda: str(uuid.uuid4()))
    founded: bool = False
    ready: bool = False
    """Set once Ceph has first become usable; its health is monitored from then on."""
    planned: str = ""
    """The id of the operation that last scanned the hosts' disks."""
    mons: Mapping[str, str] = Field(default_factory=dict)
    hosts: Mapping[str, Host] = Field(default_factory=dict)
    osds: Mapping[str, Osd] = Field(default_factory=dict)
    retired: Mapping[str, Osd] = Field(default_factory=dict)
    """Permanently stopped OSDs, which are purged once Ceph reports that this is safe."""
    classes: Mapping[str, str] = Field(default_factory=dict)
    """The device class of each pool; a pool without one uses all disks."""
    zones: Mapping[str, str] = Field(default_factory=dict)
    """The zone of each host, while pools are spread over zones."""
    keyed: tuple[str, ...] | None = None
    """The servers that were last given the admin key; None if an older Bob has done that."""
    copies: int = COPIES
    """The pools' replicas: fewer only if Ceph began on a single host. It never falls."""
    min_copies: int = COPIES - 1
    """The pools' `min_size`. Raised once the new replicas exist."""
    version: int = 0
    """The `VERSION` that the hosts were last deployed with."""
    pools: Mapping[str, Pool] = Field(default_factory=dict)
    services: tuple[str, ...] = ()
    """The services of `optional.NEEDS` that have been deployed."""
    window: str = ""
    """When Ceph may rebalance, like 22:00-06:00."""
    window_zone: str = ""

    @property
    def all_pools(self) -> dict[str, Pool]:
        """Every pool that Bob manages."""
        return {**dict.fromkeys(POOLS, Pool(bulk=True)), **self.pools}

    @property
    def image_pools(self) -> list[str]:
        """The pools that list RBD images."""
        return [n for n, e in self.all_pools.items() if e.application == "rbd" and not e.chunks]

    @property
    def mon_host(self) -> str:
        """The value of `mon_host` in ceph.conf."""
        return ",".join(f"[v2:{a}:3300/0,v1:{a}:6789/0]" for a in self.mons.values())

    def joined_by(self, nodes: Iterable[str]) -> Storage:
        """Return a copy that is marked ready, with these hosts marked as joined."""
        hosts = {n: self.hosts.get(n, Host()).model_copy(update={"joined": True}) for n in nodes}
        return self.model_copy(update={"ready": True, "hosts": {**self.hosts, **hosts}})

    def retiring(self, keys: Collection[str], *, drained: bool = False) -> Storage:
        """Return a copy with these OSDs moved to `retired`."""
        osds = {key: osd for key, osd in self.osds.items() if key not in keys}
        gone = {
            key: osd.model_copy(update={"drained": drained})
            for key, osd in self.osds.items()
            if key in keys and osd.id is not None
        }
        return self.model_copy(update={"osds": osds, "retired": {**self.retired, **gone}})

    def purged(self, keys: Collection[str]) -> Storage:
        """Return a copy without these retired OSDs."""
        left = {key: osd for key, osd in self.retired.items() if key not in keys}
        return self.model_copy(update={"retired": left})

    def without(self, node: str) -> Storage:
        """Return a copy without this host, its monitor and its OSDs."""

        def others(found: Mapping[str, Any]) -> dict[str, Any]:
            return {name: one for name, one in found.items() if name != node}

        osds = {key: osd for key, osd in self.osds.items() if osd.node != node}
        changes = {"mons": others(self.mons), "hosts": others(self.hosts), "osds": osds}
        return self.model_copy(update=changes)

    def disks_of(self, node: str) -> dict[str, Osd]:
        """Return a host's OSDs by UUID."""
        return {key: osd for key, osd in self.osds.items() if osd.node == node}


def of_view(view: ClusterView) -> Storage | None:
    """Return a view's Ceph record, or None if it is missing or in a newer Bob's format."""
    return of_documents(view.storage)


def of_documents(documents: shards.Documents) -> Storage | None:
    """Parse the Ceph record from the documents in `bob/storage/`; None if missing or invalid."""
    try:
        return parse(shards.joined(documents[NAME], documents)) if documents.get(NAME) else None
    except ValueError:
        return None


def stored(consul: Consul) -> Storage | None:
    """Read the Ceph record from Consul, or return None if it is missing or invalid."""
    return of_documents(_documents(consul, consul.kv.get(RECORD)))


def _documents(consul: Consul, record: KvEntry | None) -> shards.Documents:
    if record and shards.names(record.json()):
        return {entry.key.removeprefix(STORAGE): entry.json() for entry in consul.kv.list(STORAGE)}
    return {NAME: record.json()} if record else {}


def parse(found: Mapping[str, Any]) -> Storage | None:
    """Validate a Ceph record from its JSON document, or return None if it is invalid."""
    try:
        return Storage.model_validate(found)
    except ValidationError:
        return None


class Holder(Protocol):
    """A context that can read and write the cluster's records: a leader's, or a recovery's."""

    @property
    def consul(self) -> Consul:
        """The Consul client for mgmt."""

    @property
    def records(self) -> ClusterRecords:
        """The cluster's records in Consul KV."""


def find(context: Holder) -> Storage | None:
    """Return the current Ceph record, or None if Ceph is not deployed."""
    return stored(context.consul)


def read(context: Holder) -> Storage:
    """Return the current Ceph record. Raises `UsageError` if Ceph is not deployed."""
    found = find(context)
    if found is None:
        raise UsageError("this cluster has no Ceph", cure="Deploy it: bob deploy ceph")
    return found


def change(context: Holder, changed: Callable[[Storage], Storage]) -> Storage:
    """Apply `changed` to the current record, or to an empty one, and return the stored result."""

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
    for name in unused:  # safe only now that no record refers to these shards
        context.records.put(STORAGE + name, None)
    return read(context)


def update(context: Holder, **fields: Any) -> Storage:
    """Set fields of the record."""
    return change(context, lambda now: now.model_copy(update=fields))


def keys_of(context: LeaderContext, entities: Iterable[str]) -> dict[str, str]:
    """Return the keys of these Ceph entities, generating any that are missing."""
    found = {}
    for entity in entities:
        place = CEPH_KEYS + entity
        context.records.change(place, lambda entry: entry.value if entry else new_key())
        entry = context.consul.kv.get(place)
        found[entity] = entry.value.decode() if entry else ""
    return found


def new_key() -> str:
    """Generate a key in CephX format: type, creation time, length and random bytes."""
    head = struct.pack("<HIIH", 1, int(time.time()), 0, KEY_BYTES)
    return base64.b64encode(head + random.token_bytes(KEY_BYTES)).decode()


def working(consul: Consul) -> tuple[Storage, Ceph] | None:
    """Return the record and a Ceph client for monitoring, or None until Ceph is first ready."""
    storage, key = stored(consul), consul.kv.get(CEPH_KEYS + ADMIN)
    if storage is None or key is None or not storage.ready:
        return None
    return storage, Ceph(storage.mon_host, key.value.decode())


def ceph(context: LeaderContext) -> Ceph:
    """Return a Ceph admin client. Raises `LockLost` if this agent is no longer the leader."""
    context.leader.leadership()
    return Ceph(read(context).mon_host, keys_of(context, [ADMIN])[ADMIN])
