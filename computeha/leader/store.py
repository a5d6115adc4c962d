"""The KV of each network as the leader uses it. What it decides is written under its lock."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Generic, TypeVar

from bob import logs
from bob.clients.consul import Consul, KvEntry, Txn, TxnResult
from bob.clients.http import Unreachable
from bob.daemon.codec import Shelf, dump
from bob.election import Elector, Leadership
from bob.errors import BobError, LockLost, Permanent, Temporary
from bob.keys import (
    CLUSTER_KEY,
    HA_ASKED,
    HA_CRASHES,
    HA_DECISION_KEY,
    HA_EVACUATIONS,
    HA_EVENT,
    HA_HISTORY,
    HA_HOSTS,
    HA_LEASES,
    HA_ORDERS,
    HA_PAUSE_KEY,
    HA_RECOVERIES,
    HA_REPORT_KEY,
    HA_SIGHTINGS,
    NODES,
)
from computeha.config import MGMT
from computeha.evacuation.facts import Progress
from computeha.host_store import Signer
from computeha.leader.situation import Asked, Site
from computeha.model import Lease, Order, Record, Sighting, Stage, unknown_record
from computeha.restart.facts import Crash, Recovery

LOOKED_AT = (HA_SIGHTINGS, HA_HOSTS, HA_DECISION_KEY, HA_EVACUATIONS, HA_ASKED, HA_LEASES)
KEPT_HISTORY = 200
TRIMMED_AT_ONCE = 50  # a transaction has 128 operations at most
ATTEMPTS = 3  # another writer of orders is met only while a former leader is not quite gone
COMPUTE = "compute"
SERVER = "server"
AWAY = ("maintenance", "leaving")
LOOK_SECONDS = 1.0
T = TypeVar("T")
SECRET_SECONDS = 10.0
REST_SECONDS = 3.0


class ConsulLeaderStore:
    """For one epoch; the next one needs a new store. What cannot be done now raises `BobError`.

    What is saved is written as leader only, and only over what was read or written last: a write
    that arrives late must not undo a newer one of the same leader.

    What reads the KV, `save_record` and `give` belong to one thread; the rest may be called by any.
    """

    def __init__(
        self,
        agents: Mapping[str, Consul],
        elector: Elector,
        signer: Signer,
        now: Callable[[], float],
    ) -> None:
        self._mgmt = agents[MGMT]
        self._wires = {
            name: Wire(consul, now, 0.0 if name == MGMT else REST_SECONDS)
            for name, consul in agents.items()
        }
        self._elector = elector
        self._signer = signer
        self._leases = {name: Shelf(Lease, HA_LEASES) for name in agents}
        self._sightings = Shelf(Sighting, HA_SIGHTINGS)
        self._records = Shelf(Record, HA_HOSTS, unknown_record)
        self._progress = Shelf(Progress, HA_EVACUATIONS)
        self._asked = Shelf(Asked, HA_ASKED)
        self._orders = Shelf(Order, HA_ORDERS)
        self._entries: dict[str, tuple[KvEntry, ...]] = dict.fromkeys(LOOKED_AT, ())
        self._places: dict[str, dict[str, int]] = {}
        self._heard: dict[str, Mapping[str, Lease]] = {name: {} for name in agents}
        self._known: Mapping[str, Record] = {}
        self.epoch = elector.leadership().epoch

    def leadership(self) -> Leadership:
        """Our leadership in this epoch. Raises `LockLost`, also when we lead in a later one."""
        held = self._elector.leadership()
        if held.epoch != self.epoch:
            raise LockLost(
                f"epoch {self.epoch} is over",
                cure="The new leader continues; read the state again.",
            )
        return held

    def leases(self, network: str) -> Mapping[str, Lease]:
        """Every host's lease as it was last written on that network; on mgmt: until `look`."""
        if network == MGMT:
            entries = self._entries[HA_LEASES]
        else:
            with self._wires[network].open() as consul:
                entries = consul.kv.list(HA_LEASES)
        found = self._heard[network] = self._leases[network].read(entries)
        return found

    def lease(self, host: str) -> Lease | None:
        """What a host said last, wherever that was."""
        found = [leases[host] for leases in self._heard.values() if host in leases]
        return max(found, key=lambda lease: lease.place, default=None)

    def record(self, host: str) -> Record:
        """What was decided about a host."""
        return self._known.get(host) or Record(host)

    def look(self) -> None:
        """Read the leases on mgmt, and all that the next four calls tell, at one moment."""
        self._entries = self._mgmt.kv.lists(LOOKED_AT)

    def sightings(self) -> Mapping[str, Sighting]:
        """What each observer said last."""
        return self._sightings.read(self._entries[HA_SIGHTINGS])

    def records(self) -> Mapping[str, Record]:
        """What was decided about each host so far."""
        self._list(HA_DECISION_KEY)
        self._known = self._records.read(self._list(HA_HOSTS))
        return self._known

    def progress(self) -> Mapping[str, Progress]:
        """What was asked of Nova for each host so far."""
        return self._progress.read(self._list(HA_EVACUATIONS))

    def asked(self) -> Mapping[str, Asked]:
        """What operators ask for. What one has got already is forgotten here, or it would come true
        once more when nobody thinks of it."""
        requests = self._asked.read(self._list(HA_ASKED))
        for host, request in list(requests.items()):
            if is_done(request, self.record(host)):
                place = self._places[HA_ASKED].pop(HA_ASKED + host)
                self._commit(self._mgmt.txn().delete_cas(HA_ASKED + host, place))
                del requests[host]
        return requests

    def confirm(self) -> None:
        """Ask the servers whether we lead at this moment. Raises `LockLost` when we do not."""
        self._commit(self._mgmt.txn())
        self.leadership()  # we may have been stopped while the answer was on its way

    def save_record(self, record: Record) -> None:
        """Write a decision. A new stage also makes an entry of the history.

        It fails if a restore has changed any host's record: the storm limits rest on all of them.
        """
        txn, host = self._mgmt.txn(), record.node
        if record.stage is not self.record(host).stage:
            self._append(txn, HA_HISTORY, record.at, host, record)
        self._replace({HA_HOSTS: host, HA_DECISION_KEY: ""}, record, txn)
        self._known = {**self._known, host: record}

    def save_progress(self, progress: Progress) -> None:
        """Write what is about to be asked of Nova."""
        self._replace({HA_EVACUATIONS: progress.node}, progress, self._mgmt.txn())

    def crashes(self) -> Mapping[str, Crash]:
        """The latest crash of each VM."""
        return Shelf(Crash, HA_CRASHES).read(self._mgmt.kv.list(HA_CRASHES))

    def save_crash(self, vm: str, crash: Crash | None) -> None:
        """Replace or delete a VM's record; one that has ended also enters the history.

        A write that arrives late can only cost a count, so none is compared and set.
        """
        txn, key = self._mgmt.txn(), HA_CRASHES + vm
        if crash and crash.recovery is not Recovery.DOWN:
            self._append(txn, HA_RECOVERIES, crash.at, vm, crash)
        self._commit(txn.set(key, dump(crash)) if crash else txn.delete(key))

    def save_report(self, content: bytes) -> None:
        """Let everybody read what we say of the hosts."""
        self._commit(self._mgmt.txn().set(HA_REPORT_KEY, content))

    def give(self, network: str, order: Order) -> None:
        """Let an order stand on a network, and wake the host there.

        One with a higher number that stands there already stays; an order for a later boot counts
        as higher than all before it.
        """
        key, host = HA_ORDERS + order.node, order.node
        with self._wires[network].open() as consul:
            for _ in range(ATTEMPTS):
                entry = consul.kv.get(key)
                found = self._orders.read([entry]).get(host) if entry else None
                if found is not None and found.place > order.place:
                    return
                place = entry.modify_index if entry else 0
                if found == order or consul.kv.put(key, dump(order), cas=place):
                    consul.event.fire(HA_EVENT, self._signer.sign(host, order.number))
                    return
        raise Temporary(f"{network}: {key} was changed concurrently {ATTEMPTS} times")

    def _append(self, txn: Txn, history: str, at: float, name: str, value: object) -> None:
        """Drop the oldest entries of a history, and add one."""
        for old in self._mgmt.kv.keys(history)[: 1 - KEPT_HISTORY][:TRIMMED_AT_ONCE]:
            txn.delete(old)
        txn.set(f"{history}{round(at * 1000)}-{name}", dump(value))

    def _list(self, prefix: str) -> Iterable[KvEntry]:
        """The entries, whose places in time are noted: only what we know is replaced."""
        before, entries = self._places.get(prefix, {}), self._entries[prefix]
        self._places[prefix] = {
            each.key: max(each.modify_index, before.get(each.key, 0)) for each in entries
        }
        return entries

    def _replace(self, names: Mapping[str, str], value: object, txn: Txn) -> None:
        """Compare and set one key below each prefix of `names`."""
        prefixes = {prefix + name: prefix for prefix, name in names.items()}
        for key, prefix in prefixes.items():
            # The index is read again after a refusal: a restore may have lowered it.
            txn = txn.cas(key, dump(value), self._places[prefix].pop(key, 0))
        for entry in self._commit(txn).entries:
            if entry.key in prefixes:
                self._places[prefixes[entry.key]][entry.key] = entry.modify_index

    def _commit(self, txn: Txn) -> TxnResult:
        self.leadership()
        result = self._elector.commit(txn)
        if not result.ok:
            raise Temporary(
                f"not written, because of a concurrent change: {'; '.join(result.errors)}"
            )
        return result


def is_done(request: Asked, record: Record) -> bool:
    """Whether an operator has got what he asked for."""
    if request.fence:
        return record.manual and (bool(record.confirmed) or not request.dead)
    return record.stage not in (Stage.FENCING, Stage.EVACUATING, Stage.FENCED)


class SiteReader:
    """Reads it when it is asked for, but not again within `every` seconds. For one thread."""

    def __init__(
        self, consul: Consul, now: Callable[[], float], every: float = LOOK_SECONDS
    ) -> None:
        self._consul = consul
        self._now = now
        self._every = every
        self._read = float("-inf")
        self._site = Site((), ())
        self._found: Mapping[str, tuple[KvEntry, ...]] = {}
        self.paused = ""
        """Who paused compute HA, and why; "" when nobody has."""

    def read(self) -> Site:
        """Raises `BobError` when Consul does not answer, or does not know the cluster."""
        if self._now() - self._read < self._every:
            return self._site
        found = self._consul.kv.lists((CLUSTER_KEY, HA_PAUSE_KEY, NODES))
        if found == self._found:
            self._read = self._now()
            return self._site
        cluster, pause = (
            next((entry for entry in found[key] if entry.key == key), None)
            for key in (CLUSTER_KEY, HA_PAUSE_KEY)
        )
        nodes = found[NODES]
        try:
            inventory = cluster.json()["inventory"] if cluster else {"nodes": ()}
            specs = {entry.key.removeprefix(NODES): entry.json() for entry in nodes}
            self._site = site(inventory, specs, paused=pause is not None)
        except (AttributeError, KeyError, TypeError, ValueError) as error:
            raise Permanent(
                f"{CLUSTER_KEY} or {NODES} is damaged: {error!r}",
                cure="Write them again with bob init on the workstation.",
            ) from None
        self.paused = reason(pause.value) if pause else ""
        self._read, self._found = self._now(), found
        return self._site


def site(
    inventory: Mapping[str, Any], specs: Mapping[str, Mapping[str, Any]], *, paused: bool
) -> Site:
    """The hosts and observers of an inventory; `specs` is what each node should be. While all of
    it is paused every host counts as away."""
    known = [node for node in inventory["nodes"] if node["name"] in specs]
    hosts = tuple(node["name"] for node in known if COMPUTE in node["roles"])
    return Site(
        hosts=hosts,
        observers=tuple(
            node["name"] for node in known if specs[node["name"]].get("role") == SERVER
        ),
        away=frozenset(host for host in hosts if paused or specs[host].get("state") in AWAY),
    )


def reason(pause: bytes) -> str:
    """Who paused it and why; a pause that cannot be read is one, too: somebody wanted it."""
    try:
        body = json.loads(pause)
        who, why = str(body["who"]), str(body["why"])
    except (ValueError, KeyError, TypeError):
        return "paused by an operator"
    return f"paused by {who}" + (f": {why}" if why else "")


class Stored(Generic[T]):
    """What `make` makes of the JSON document in `key`; anew only when that is another one. For one
    thread."""

    def __init__(
        self, consul: Consul, key: str, make: Callable[[Any], T], now: Callable[[], float]
    ) -> None:
        self._consul = consul
        self._key = key
        self._make = make
        self._now = now
        self._looked = float("-inf")
        self._content: bytes | None = None
        self._made: T | None = None
        self._fault = logs.Fault(f"secret {key}")

    def get(self) -> T | None:
        """None while nothing is stored that can be used. Raises `BobError` until it could be looked
        at once: whoever took that for nothing would give up what only waits for it."""
        if self._now() - self._looked >= SECRET_SECONDS:
            try:
                entry = self._consul.kv.get(self._key)
            except BobError as error:
                self._fault.failed(error)
                if self._content is None:
                    raise
                self._looked = self._now()
                return self._made
            self._looked = self._now()
            self._fault.passed()
            content = entry.value if entry else b""
            if content != self._content:
                self._content, self._made = content, self._read(content)
        return self._made

    def _read(self, content: bytes) -> T | None:
        if not content:
            return None
        try:
            return self._make(json.loads(content))
        except (KeyError, TypeError, ValueError) as error:  # its text may show the secret
            logs.get().error("unusable", key=self._key, error=type(error).__name__)
            return None


class Wire:
    """After a call that got no answer the next ones fail at once, for `rest` seconds.

    Each of them would cost the length of a timeout, while other networks have news.
    """

    def __init__(
        self, consul: Consul, now: Callable[[], float], rest: float = REST_SECONDS
    ) -> None:
        self._consul = consul
        self._now = now
        self._rest = rest
        self._until = float("-inf")
        self._error = Unreachable("never asked", sent=False)

    @contextmanager
    def open(self) -> Iterator[Consul]:
        """The client. Raises `Unreachable` while the way rests."""
        if self._now() < self._until:
            raise self._error
        try:
            yield self._consul
        except Unreachable as error:
            self._error, self._until = error, self._now() + self._rest
            raise
