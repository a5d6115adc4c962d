"""Everything that the console reads from the cluster. Methods raise `BobError`."""

from __future__ import annotations

import re
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Any

from bob import keys
from bob.actions import audit
from bob.alerts import overview, store
from bob.alerts.findings import id_of
from bob.alerts.model import Message
from bob.alerts.sense import alive
from bob.approvals import rules
from bob.approvals import store as tickets
from bob.approvals.decide import Ticket
from bob.backups import records as backups
from bob.backups.catalog import Backup
from bob.census import access
from bob.clients.consul import Consul
from bob.clients.nomad import Nomad
from bob.clients.nomad.state import Reservations
from bob.clients.openstack import Client
from bob.cloud import crashes
from bob.daemon import vm_pauses
from bob.daemon.codec import Shelf
from bob.errors import BobError
from bob.metering import budgets, prices
from bob.metering.usage import Prices
from bob.monitoring import documents, settings
from bob.monitoring.database import Database
from bob.operations.record import ConsulStore, Operation, find
from bob.paths import write_private
from bob.project_services import features
from bob.services.catalogue import own_catalogue
from bob.services.nova import NovaReader
from bob.services.tls import endpoint
from bob.state import cluster_records
from bob.state.node_context import NodeContext
from bob.state.operator_context import C
from bob.state.status.view import ClusterStatus
from bob.state.view import ClusterView
from bob.updates.packages import Pending
from bob.updates.sensing import pending
from bob.upkeep.diagnosis import diagnose
from bob.web.keystone import Keystone
from bob.web.metrics import LightDatabase
from computeha.model import Record
from computeha.restart.facts import Crash
from healthcheck.doctor import sense as doctor
from healthcheck.doctor.decide import Diagnosis
from inventory import NetworkName

SECONDS, MESSAGES = 20.0, 30
OURS = "bob/"  # nothing under this prefix changes in an idle cluster
ULID = "[0-9A-Z]{26}"
# The KV prefixes whose changes trigger an immediate refresh of each source.
WATCHED = {
    "health": (keys.HEALTH, keys.ACTIVE),
    "view": (
        keys.NODES,
        keys.SERVICES,
        keys.ROUTINES,
        keys.STORAGE,
        keys.ACTIVE,
        keys.HA_HOSTS,
        keys.EVACUATION_KEY,
    ),
    "tasks": (keys.OPERATIONS, keys.HISTORY, keys.AUDIT),
    "records": ("bob/alerts/", keys.UPDATES, keys.HA_HOSTS),
    "approvals": ("bob/approvals/", keys.QUOTA_REQUESTS),
    "billing": (keys.BILLING, keys.PRICES_KEY, keys.METERING_KEY),
    "acted": (keys.HISTORY, keys.ACTED_KEY),
    "healing": (keys.HA_HOSTS, keys.INCIDENTS, keys.HA_PAUSE_KEY, keys.PAUSE_KEY),
    "backups": (keys.BACKUP_INDEX,),
    "finished": (keys.HISTORY,),
    "logins": (keys.SPENT_LOGINS_KEY,),
}


@dataclass(frozen=True)
class Health:
    """The results of `bob status` and `bob doctor`. `since`: when each finding was first seen."""

    status: ClusterStatus
    diagnosis: Diagnosis
    since: Mapping[str, float] = field(default_factory=dict)


@dataclass(frozen=True)
class Tasks:
    """The operations and the console's audit entries, oldest first."""

    operations: Sequence[Operation] = ()
    entries: Sequence[audit.Entry] = ()


@dataclass(frozen=True)
class Records:
    """Slow-changing records from Consul. `alerts` is as in `bob alert ls`."""

    alerts: Mapping[str, Any] = field(default_factory=dict)
    messages: Sequence[Message] = ()
    updates: Mapping[str, Pending] = field(default_factory=dict)
    ha_history: Sequence[Record] = ()
    crashes: Sequence[Crash] = ()
    pauses: Mapping[str, vm_pauses.Pauses] = field(default_factory=dict)


@dataclass(frozen=True)
class Approvals:
    """The approval rules, and the requests from the oldest on."""

    rules: Sequence[rules.Rule] = ()
    tickets: Sequence[Ticket] = ()


@dataclass(frozen=True)
class Billing:
    """The price lists, the budgets by project id, and when the ledger was last reconciled."""

    prices: Mapping[int, Prices] = field(default_factory=dict)
    budgets: Mapping[str, budgets.Budget] = field(default_factory=dict)
    reconciled: float | None = None


@dataclass(frozen=True)
class Cloud:
    """The OpenStack API clients."""

    api: Client
    nova: NovaReader
    keystone: Keystone


class Site:
    """The console's access to the cluster. `node` is the local server, which is queried first."""

    def __init__(self, context: NodeContext, node: str) -> None:
        nodes = sorted(context.nodes, key=lambda each: each.name != node)
        self.context, self.node = context, node
        self._near = replace(context, nodes=tuple(nodes))
        self._cloud: Cloud | None = None
        self._versions: dict[str, int] = {}
        self._since: dict[str, float] = {}

    @cached_property
    def consul(self) -> Consul:
        """A Consul client with write access."""
        return _impatient(self._near.management())

    @cached_property
    def _nomad(self) -> Nomad:
        return _impatient(self._near.nomad())

    @cached_property
    def _networks(self) -> dict[NetworkName, Consul]:
        return {each: _impatient(self._near.consul(each)) for each in self.context.networks}

    @cached_property
    def _monitoring(self) -> settings.Cached:
        return settings.Cached(self.consul, lambda: self._nomad)

    def gossip(self) -> object:
        """Return a value that changes when a host or service fails. Needs no quorum."""
        members = [frozenset(each.agent.members()) for each in self._networks.values()]
        return members, {(c.node, c.id) for c in self.consul.catalog.failing(stale=True)}

    def versions(self) -> dict[str, object]:
        """Return the KV indexes for each entry of `WATCHED`, without reading the values."""
        kv, found = self.consul.kv, self._versions
        whole = kv.version(OURS)
        for prefix in {each for watched in WATCHED.values() for each in watched}:
            if whole != found.get(OURS) or not prefix.startswith(OURS):
                found[prefix] = kv.version(prefix)
        found[OURS] = whole
        return {name: [found[each] for each in watched] for name, watched in WATCHED.items()}

    def health(self) -> Health:
        """Diagnose the cluster. Works even when Consul is down."""
        context, catalogue = self.context, own_catalogue()
        with suppress(BobError):
            context = context.among(alive(self.consul))

        def least(service: str, count: int) -> int:
            return catalogue.service(service).least(count) if service in catalogue.names() else 1

        seen = doctor.sense(context, least)
        found, now = diagnose(seen, self.consul), time.time()
        self._since = {name: self._since.get(name, now) for name in map(id_of, found.bad)}
        return Health(seen.status, found, self._since)

    def view(self) -> ClusterView:
        """Read the same cluster view that the robot uses."""
        return cluster_records.sense(self._networks, self._nomad)

    def reservations(self) -> Reservations:
        """Read Nomad's capacity and reservations for services."""
        return self._nomad.state.reservations()

    def tasks(self) -> Tasks:
        """Read the operations and the console's audit entries."""
        return Tasks(ConsulStore(self.consul).list(), audit.read_all(self.consul))

    def task(self, ident: str) -> tuple[audit.Entry, Operation | None] | None:
        """Read one audit entry and its operation directly from Consul."""
        for entry in audit.read_all(self.consul, ident) if re.fullmatch(ULID, ident) else ():
            found = find(self.consul, entry.operation) if entry.operation else None
            return entry, Operation.model_validate_json(found.value) if found else None
        return None

    def consoles(self) -> list[str]:
        """List the origins that may serve noVNC."""
        hosts = endpoint.public_hosts(self.consul) or [
            each.address for each in self.consul.catalog.service(endpoint.HAPROXY)
        ]
        return [f"https://{host}:*" for host in hosts if endpoint.HOST.fullmatch(host)]

    def features(self) -> list[str]:
        return sorted(features.deployed(self.consul))

    def records(self) -> Records:
        """Read the slow-changing records."""
        consul = self.consul
        newest = (store.message(consul, each) for each in store.numbers(consul)[-MESSAGES:])
        return Records(
            overview.overview(consul, time.time()),
            list(filter(None, newest)),
            pending(consul),
            list(Shelf(Record, keys.HA_HISTORY).read(consul.kv.list(keys.HA_HISTORY)).values()),
            crashes.history(consul),
            vm_pauses.read_all(consul),
        )

    def approvals(self) -> Approvals:
        """Read the approval rules and the requests."""
        return Approvals(rules.read_all(self.consul), tickets.read_all(self.consul))

    def billing(self) -> Billing:
        """Read the price lists and the budgets."""
        reconciled = documents.read(self.consul, keys.METERING_KEY).get("reconciled")
        return Billing(prices.read_all(self.consul), budgets.read_all(self.consul), reconciled)

    def backups(self) -> dict[str, tuple[str, Backup]]:
        """Return each subject's newest backup with its target, sorted oldest first."""
        consul = self.consul
        found = [(t, each) for t in backups.read_all(consul) for each in backups.newest(consul, t)]
        newest = {pair[1].subject: pair for pair in sorted(found, key=lambda pair: pair[1].id)}
        return dict(sorted(newest.items(), key=lambda item: item[1][1].id))

    def cloud(self) -> Cloud | None:
        """Return the OpenStack clients, or None if no cloud is deployed."""
        if not (login := access.login(self.consul, self._nomad, inside=True)):
            return None
        if self._cloud is None or self._cloud.api.login != login:
            ca = self.context.consul_ca.with_name("openstack.pem") if login.get("ca") else None
            if ca:
                write_private(ca, login["ca"].encode(), durable=False)
            api = Client(login, timeout=SECONDS)
            self._cloud = Cloud(api, NovaReader(login), Keystone(login["auth_url"], ca, api))
        return self._cloud

    def database(self) -> Database | None:
        """Return the metrics client, or None if monitoring is not deployed."""
        return LightDatabase(deployed) if (deployed := self._monitoring()) else None


def _impatient(client: C) -> C:
    """Make the client fail fast, so that a page reports a lost quorum immediately."""
    client.http.patience = 0.0
    return client
