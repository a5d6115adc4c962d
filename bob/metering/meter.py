"""Metering on the leader: keeps the ledger, publishes events, and runs the billing tasks."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from bob import logs
from bob.clients.consul import Consul
from bob.clients.nomad import Nomad
from bob.clients.openstack import IDENTITY, Client
from bob.clients.openstack.session import SharedToken
from bob.errors import BobError
from bob.identity import departments
from bob.keys import EVACUATION_KEY, METERING_KEY, ROUTINES, SERVICES
from bob.metering import billing, budgets, events, ledger, resources, traffic
from bob.metering.queue import Notifications
from bob.monitoring import documents, webhooks
from bob.monitoring.database import Database
from bob.monitoring.settings import Settings
from bob.project_services.s3 import accounts
from bob.services.catalogue import own_catalogue
from bob.services.configuration.store import reveal
from bob.services.nova import NovaReader
from bob.services.openstack import environment, login_of
from bob.state.view import RECOVERY
from bob.waiting import Deadline
from healthcheck.findings import Finding, Level
from sidecars.monitoring.lines import normalize
from sidecars.runtime.influx import EVENTS, METERING

RECONCILE_SECONDS, RETRY_SECONDS, FULL_SECONDS = 300.0, 60.0, 86400.0
OVERLAP_SECONDS = 600.0
BILLING_SECONDS, NEW_BUDGET_SECONDS = 900.0, 20.0
REPORT_AFTER = 900.0  # the services that metering needs have their own findings
CURES = {
    "notifications": "Check RabbitMQ, or run: bob deploy cloud",
    "reconciliation": "Check Nova and bob monitoring status.",
    "resources": "Check Cinder, Glance, Neutron and bob monitoring status.",
    "billing": "Check bob monitoring status.",
    "publishing": "The events are kept. Fix the endpoint, or: bob monitoring publish --off",
}


class Meter:
    """Schedules the metering tasks and reports their failures. Not thread-safe."""

    def __init__(self, consul: Consul, nomad: Callable[[], Nomad]) -> None:
        self._consul = consul
        self._nomad = nomad
        self._queue = Notifications()
        self._due = dict.fromkeys(CURES, Deadline(0))
        self._failing: dict[str, float | None] = {}
        self._projects: dict[str, tuple[str, str]] = {}
        self._next_billing, self._token = Deadline(0), SharedToken()
        self._looked_up: set[str] = set()

    def step(self, settings: Settings, database: Database) -> None:
        """Run the tasks that are due. Raises `BobError` if Consul is unavailable.

        Each task returns the number of seconds until its next run.
        """
        tasks: dict[str, Callable[[Database], float]] = {
            "publishing": self._publish,
            "notifications": partial(self._consume, settings),
            "reconciliation": self._reconcile,
            "resources": self._poll,
            "billing": self._bill,
        }
        deployed = self._consul.kv.get(f"{SERVICES}compute")
        for name, task in tasks.items():
            if self._due[name].passed():
                try:
                    self._due[name] = Deadline(task(database) if deployed else 0)
                    self._report(name, None)
                except BobError as error:
                    self._due[name] = Deadline(RETRY_SECONDS)
                    self._report(name, error)

    def _report(self, task: str, error: BobError | None) -> None:
        since, now = self._failing.get(task, 0.0), time.monotonic()
        if error is None:
            if since is not None:
                documents.report(self._consul, f"metering-{task}", None)
            self._failing[task] = None
            return
        if not since:
            logs.get().warning(f"metering {task}", error=str(error))
        self._failing[task] = since = since or now
        if isinstance(error, webhooks.Undelivered) or now - since >= REPORT_AFTER:
            finding = Finding(Level.WARNING, f"metering {task}", f"fails: {error}", CURES[task])
            documents.report(self._consul, f"metering-{task}", finding)

    def _consume(self, settings: Settings, database: Database) -> float:
        self._queue.drain(self._password, settings.ca, partial(self.keep, database))
        return 0.0

    def _password(self) -> str:
        return reveal(self._nomad().variables, own_catalogue().service("nova"), "metering_password")

    def keep(self, database: Database, bodies: Sequence[bytes]) -> None:
        """Store notifications. One that cannot be read or stored must not block the queue."""
        pending = bool(webhooks.url_of(self._consul, webhooks.EVENTS))
        points, entries = [], []
        for body in bodies:
            try:
                notification = events.unwrap(body)
                point = events.line_of(events.event_of(notification), pending=pending)
                found = ledger.of_notification(notification)
                text = point + "".join(each.line() for each in found)
                normalize(text.encode(errors="replace"), "ns", time.time_ns())
            except (ValueError, KeyError, TypeError, AttributeError) as error:
                logs.get().warning("notification ignored", error=type(error).__name__)
                continue
            points.append(point)
            entries += found
        database.write((each.line() for each in entries), METERING)
        database.write(points, METERING, EVENTS)
        if not self._failing.get("publishing"):
            self._due["publishing"] = Deadline(0)
        if new := {each.project for each in entries} - self._projects.keys() - self._looked_up:
            self._looked_up |= new  # only once: the project may be gone from Keystone
            self._due["reconciliation"] = Deadline(0)  # to fetch the project names

    def _publish(self, database: Database) -> float:
        url = webhooks.url_of(self._consul, webhooks.EVENTS)
        return 0.0 if url and events.publish(database, url) else RETRY_SECONDS

    def _reconcile(self, database: Database) -> float:
        """Update the ledger from Nova's recent changes, and once a day from all its VMs."""
        if self._consul.kv.get(EVACUATION_KEY):
            return RETRY_SECONDS
        api = self._api()
        nova, now = NovaReader(api.login, token=api.token), time.time()
        last = documents.read(self._consul, METERING_KEY)
        full = now - last.get("full", 0) >= FULL_SECONDS
        changes = nova.changes(0 if full else last["reconciled"] - OVERLAP_SECONDS)
        database.write(_lines(changes, nova, database if full else None), METERING)
        domains = {each["id"]: each["name"] for each in departments.domains(api)}
        projects = {
            each["id"]: (each["name"], domains.get(each["domain_id"], ""))
            for each in api.listed(IDENTITY, "/projects", "projects")
        }
        renamed = projects.items() - (() if full else self._projects.items())
        database.write((ledger.project_line(ident, *names) for ident, names in renamed), METERING)
        self._projects = projects
        self._note(reconciled=now, full=now if full else last["full"])
        return RECONCILE_SECONDS

    def _poll(self, database: Database) -> float:
        """Update the ledger of volumes, snapshots, images and floating IPs."""
        if self._must_wait():
            return RETRY_SECONDS
        now, seen = int(time.time()), resources.sense(self._api())
        seen |= resources.of_buckets(accounts.read(self._consul), now)
        newest = (each[-1] for each in resources.histories(database))
        known = {each.resource: each for each in newest if each.size or each.resource in seen}
        before = documents.read(self._consul, METERING_KEY).get("resources", 0)
        database.write((e.line() for e in resources.changes(known, seen, before, now)), METERING)
        self._note(resources=now)
        return RECONCILE_SECONDS

    def _bill(self, database: Database) -> float:
        """Record traffic, close a month and charge the budgets: regularly, and for a new budget."""
        if self._must_wait():
            return RETRY_SECONDS
        consul, now = self._consul, time.time()
        if self._next_billing.passed() or any(
            e.spent is None for e in budgets.read_all(consul).values()
        ):
            done = documents.read(consul, METERING_KEY).get("traffic")
            self._note(traffic=traffic.advance(database, done, now))
            billing.charge(consul, database, now)
            more = billing.close_next(consul, database, now)
            self._next_billing = Deadline(0 if more else BILLING_SECONDS)
        return NEW_BUDGET_SECONDS

    def _must_wait(self) -> bool:
        """Return whether VMs are being evacuated, or a recovery has yet to restore the ledger."""
        return any(map(self._consul.kv.get, (EVACUATION_KEY, ROUTINES + RECOVERY)))

    def _api(self) -> Client:
        admin = environment(own_catalogue(), self._consul, self._nomad().variables)
        return Client(login_of(self._consul, admin), token=self._token)

    def _note(self, **done: float) -> None:
        documents.edit(self._consul, METERING_KEY, lambda known: known.update(done))


def _lines(
    servers: Iterable[Mapping[str, Any]], nova: NovaReader, whole: Database | None
) -> Iterator[str]:
    """Yield the ledger points of these VMs, keeping only their ids in memory.

    With `whole`, also mark as deleted the VMs in that ledger that Nova no longer knows, for example
    after a restore.
    """
    listed = set()
    for server in servers:
        listed.add(server["id"])
        yield from (each.line() for each in ledger.of_server(server))
    for page in ledger.pages(whole) if whole else ():
        for vm, entry in {each.vm: each for each in page}.items():
            if entry.state != ledger.DELETED and vm not in listed and not nova.server(vm):
                yield replace(entry, state=ledger.DELETED, at=int(time.time())).line()
