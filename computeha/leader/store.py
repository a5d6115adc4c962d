"""The leader's access to each network's KV. Decisions are written under the leader lock."""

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
ATTEMPTS = 3  # order writes conflict only while a former leader is still shutting down
COMPUTE = "compute"
SERVER = "server"
AWAY = ("maintenance", "leaving")
LOOK_SECONDS = 1.0
T = TypeVar("T")
SECRET_SECONDS = 10.0
REST_SECONDS = 3.0


class ConsulLeaderStore:
    """The leader's store, valid for one epoch. Failed calls raise `BobError`.

    Saves require the leader lock and compare-and-set against the version last read or written, so
    that a delayed write cannot overwrite a newer one by the same leader.

    Call the methods that read the KV, `save_record` and `give` from one thread; the rest are
    thread-safe.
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
        """Return our leadership in this epoch. Raises `LockLost` even if we lead a later one."""
        held = self._elector.leadership()
        if held.epoch != self.epoch:
            raise LockLost(
                f"epoch {self.epoch} is over",
                cure="The new leader continues; read the state again.",
            )
        return held

    def leases(self, network: str) -> Mapping[str, Lease]:
        """Return every host's lease on a network; for mgmt, as of the last `look`."""
        if network == MGMT:
            entries = self._entries[HA_LEASES]
        else:
            with self._wires[network].open() as consul:
                entries = consul.kv.list(HA_LEASES)
        found = self._heard[network] = self._leases[network].read(entries)
        return found

    def lease(self, host: str) -> Lease | None:
        """Return a host's newest lease across all networks."""
        found = [leases[host] for leases in self._heard.values() if host in leases]
        return max(found, key=lambda lease: lease.place, default=None)

    def record(self, host: str) -> Record:
        """Return a host's last known record, or a default one."""
        return self._known.get(host) or Record(host)

    def look(self) -> None:
        """Read the mgmt leases, sightings, records, progress and requests atomically."""
        self._entries = self._mgmt.kv.lists(LOOKED_AT)

    def sightings(self) -> Mapping[str, Sighting]:
        """Return each observer's latest sighting."""
        return self._sightings.read(self._entries[HA_SIGHTINGS])

    def records(self) -> Mapping[str, Record]:
        """Return each host's record."""
        self._list(HA_DECISION_KEY)
        self._known = self._records.read(self._list(HA_HOSTS))
        return self._known

    def progress(self) -> Mapping[str, Progress]:
        """Return the progress of each host's Nova calls."""
        return self._progress.read(self._list(HA_EVACUATIONS))

    def asked(self) -> Mapping[str, Asked]:
        """Return the operators' pending requests.

        Fulfilled requests are deleted here, or they would unexpectedly take effect again later.
        """
        requests = self._asked.read(self._list(HA_ASKED))
        for host, request in list(requests.items()):
            if is_done(request, self.record(host)):
                place = self._places[HA_ASKED].pop(HA_ASKED + host)
                self._commit(self._mgmt.txn().delete_cas(HA_ASKED + host, place))
                del requests[host]
        return requests

    def confirm(self) -> None:
        """Verify with the servers that we lead right now, or raise `LockLost`."""
        self._commit(self._mgmt.txn())
        self.leadership()  # we may have been suspended while the response was in flight

    def save_record(self, record: Record) -> None:
        """Store a decision, and add a history entry if the stage has changed.

        Fails if a restore has changed any host's record, since the storm limits depend on them all.
        """
        txn, host = self._mgmt.txn(), record.node
        if record.stage is not self.record(host).stage:
            self._append(txn, HA_HISTORY, record.at, host, record)
        self._replace({HA_HOSTS: host, HA_DECISION_KEY: ""}, record, txn)
        self._known = {**self._known, host: record}

    def save_progress(self, progress: Progress) -> None:
        """Store a host's progress ahead of the Nova calls that it describes."""
        self._replace({HA_EVACUATIONS: progress.node}, progress, self._mgmt.txn())

    def crashes(self) -> Mapping[str, Crash]:
        """Return the latest crash of each VM."""
        return Shelf(Crash, HA_CRASHES).read(self._mgmt.kv.list(HA_CRASHES))

    def save_crash(self, vm: str, crash: Crash | None) -> None:
        """Replace or delete a VM's crash record, adding a finished recovery to the history.

        No compare-and-set is needed: a delayed write can at worst lose a count.
        """
        txn, key = self._mgmt.txn(), HA_CRASHES + vm
        if crash and crash.recovery is not Recovery.DOWN:
            self._append(txn, HA_RECOVERIES, crash.at, vm, crash)
        self._commit(txn.set(key, dump(crash)) if crash else txn.delete(key))

    def save_report(self, content: bytes) -> None:
        """Publish the leader's status report."""
        self._commit(self._mgmt.txn().set(HA_REPORT_KEY, content))

    def give(self, network: str, order: Order) -> None:
        """Store an order on a network and wake the host there.

        An existing order with a higher number is kept. An order for a later boot outranks all
        orders for earlier ones.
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
        """Return the entries under `prefix`, recording their indexes for compare-and-set."""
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
    """Return whether an operator's request has been fulfilled."""
    if request.fence:
        return record.manual and (bool(record.confirmed) or not request.dead)
    return record.stage not in (Stage.FENCING, Stage.EVACUATING, Stage.FENCED)


class SiteReader:
    """Reads the `Site` from Consul, cached for `every` seconds. Not thread-safe."""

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
        """Who paused compute HA and why, or "" if it is not paused."""

    def read(self) -> Site:
        """Return the site. Raises `BobError` if Consul is unreachable or its data is damaged."""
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
    """Build the `Site` from the inventory and each node's desired state in `specs`.

    While compute HA is paused, every host counts as away.
    """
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
    """Describe who paused compute HA and why. An unreadable pause still counts as one."""
    try:
        body = json.loads(pause)
        who, why = str(body["who"]), str(body["why"])
    except (ValueError, KeyError, TypeError):
        return "paused by an operator"
    return f"paused by {who}" + (f": {why}" if why else "")


class Stored(Generic[T]):
    """A value built by `make` from the JSON at `key`, and rebuilt on change. Not thread-safe."""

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
        """Return the value, or None if nothing usable is stored.

        Raises `BobError` until the first successful read. A caller that mistook that for an absent
        value would abandon work that only needs to wait.
        """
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
        except (KeyError, TypeError, ValueError) as error:  # the message may contain the secret
            logs.get().error("unusable", key=self._key, error=type(error).__name__)
            return None


class Wire:
    """A circuit breaker: after an unanswered call, calls fail fast for `rest` seconds.

    Otherwise each would cost a full timeout and delay reading the other networks.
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
        """Yield the client. Raises `Unreachable` while the breaker is tripped."""
        if self._now() < self._until:
            raise self._error
        try:
            yield self._consul
        except Unreachable as error:
            self._error, self._until = error, self._now() + self._rest
            raise
