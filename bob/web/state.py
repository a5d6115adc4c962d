"""The sources that all browsers of one instance share."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Hashable
from typing import Any, TypeVar

from bob.census import hosts, projects
from bob.census.vms import Tracker, Vms
from bob.clients.consul import failed_everywhere
from bob.errors import Temporary, UsageError
from bob.identity import roster
from bob.keys import SPENT_LOGINS_KEY
from bob.monitoring import documents, top
from bob.monitoring.database import Database
from bob.web.limits import TooMany
from bob.web.site import Cloud, Site
from bob.web.source import SLOW_SECONDS, Source
from bob.whatif.facts import read_healing
from computeha.model import Stage

T = TypeVar("T")
PULSE_SECONDS, FAILOVER_SECONDS = 0.4, 5.0
DEAD = (Stage.EVACUATING, Stage.FENCED)
KEYED, KEYED_BY_ONE = 400, 60


class State:
    """All shared sources. Two cheap ones are polled often and trigger refreshes of the others."""

    def __init__(self, site: Site) -> None:
        self.site, on = site, self.on
        self._gossip = Source("Gossip", site.gossip, PULSE_SECONDS)
        self._versions = Source("Consul", site.versions, PULSE_SECONDS)
        self._cloud = Source("OpenStack", site.cloud, 60, on("finished"))
        self.spent = Source("Logins", self._spent, 60, on("logins"))
        self.health = Source("Health", site.health, 10, on("health", gossip=True))
        self.view = Source("Cluster state", site.view, 10, on("view", gossip=True))
        self.tasks = Source("Tasks", site.tasks, 60, on("tasks"))
        self.records = Source("Alerts and updates", site.records, 30, on("records"))
        self.backups = Source("Backups", site.backups, 600, on("backups"))
        self.healing = Source(
            "Compute HA", lambda: read_healing(site.consul, time.time()), 10, on("healing")
        )
        self.vms = Source("VMs", self._vms, 0.7, on("finished"))
        self.hosts = Source("Capacity", self._hosts, 60, self._placement)
        self.projects = Source("Projects", self._projects, 30, on("acted"))
        self.roster = Source("Users", lambda: roster.read(self.cloud().api), 30, on("acted"))
        self.approvals = Source("Requests", site.approvals, 600, on("approvals"))
        self.billing = Source("Prices and budgets", site.billing, 600, on("billing"))
        self.vm_load = Source("Load of VMs", self._vm_load, 30)
        self.features = Source("Optional services", site.features, 60, on("finished"))
        self.consoles = Source("Consoles", site.consoles, 60)
        self.reserved = Source("Room for services", site.reservations, 30, on("finished"))
        self.load = Source("Load", self._load, 15)
        self._tracker, self._finished = Tracker(), object()
        self._keyed: dict[Hashable, tuple[str, Source[Any]]] = {}
        self._lock = threading.Lock()

    def on(self, name: str, *, gossip: bool = False) -> Callable[[], object]:
        """Return a trigger that changes with the keys listed under `name` in `WATCHED`."""
        return lambda: (
            (self._versions.get(PULSE_SECONDS) or {}).get(name),
            gossip and self._gossip.get(PULSE_SECONDS),
        )

    def keyed(self, key: Hashable, owner: str, new: Source[T]) -> Source[T]:
        """Return the per-VM or per-project source for `key`, registering `new` if needed.

        Each source takes a thread, so their number is limited. Raises `TooMany`.
        """
        with self._lock:
            if key not in self._keyed:
                self._keyed = {k: each for k, each in self._keyed.items() if not each[1].idle}
                own = sum(its == owner for its, _ in self._keyed.values())
                if own >= KEYED_BY_ONE or (owner and len(self._keyed) >= KEYED):
                    raise TooMany("too many different pages at once", cure="Wait 20 s.", delay=20)
                self._keyed[key] = owner, new
            self._keyed[key][1].get()
            return self._keyed[key][1]

    def cloud_or_none(self) -> Cloud | None:
        """Return the OpenStack clients, or None if no cloud is deployed.

        The cached login survives an outage of Consul or Nomad.
        """
        if (found := self._cloud.get(SLOW_SECONDS)) is None and (gap := self._cloud.gap()):
            raise Temporary(gap.reason)
        return found

    def cloud(self) -> Cloud:
        """Return the OpenStack clients. Raises `UsageError` if no cloud is deployed."""
        if found := self.cloud_or_none():
            return found
        raise UsageError("the cluster has no cloud", cure="Deploy one: bob deploy cloud")

    def database(self) -> Database:
        """Return the metrics client. Raises `UsageError` if monitoring is not deployed."""
        if found := self.site.database():
            return found
        raise UsageError("monitoring is not deployed (bob deploy monitoring)")

    def lost(self) -> frozenset[str]:
        """Return the hosts whose VMs are down, regardless of what Nova reports."""
        if (view := self.view.get()) is None:
            return frozenset()
        fenced = {host for host, each in view.compute.items() if each.stage in DEAD}
        return failed_everywhere(each.values() for each in view.members.values()) | fenced

    def _spent(self) -> dict[str, float]:
        return documents.read(self.site.consul, SPENT_LOGINS_KEY)

    def _evacuating(self) -> bool:
        """Whether an evacuation is running, during which the console keeps load off OpenStack."""
        return bool((view := self.view.get(FAILOVER_SECONDS)) and view.starts_deferred)

    def _unless_evacuating(self) -> Cloud | None:
        if self._evacuating():
            raise Temporary("it is not read during an evacuation")
        return self.cloud_or_none()

    def _vms(self) -> Vms:
        if self._evacuating() and self.vms.value:
            time.sleep(FAILOVER_SECONDS)
        cloud, before, self._finished = self.cloud_or_none(), self._finished, self.on("finished")()
        return self._tracker.read(cloud.api, changed=before != self._finished) if cloud else Vms()

    def _placement(self) -> object:
        view = self.view.value
        return view and ([each.stage for each in view.compute.values()], view.specs)

    def _hosts(self) -> hosts.Hosts:
        cloud = self._unless_evacuating()
        return hosts.read(cloud.api, cloud.nova) if cloud else hosts.Hosts()

    def _projects(self) -> dict[str, projects.Project]:
        return projects.read(cloud.api) if (cloud := self._unless_evacuating()) else {}

    def _vm_load(self) -> dict[str, tuple[float | None, float | None]]:
        database = self.site.database()
        return top.of_vms(database) if database else {}

    def _load(self) -> dict[str, dict[str, Any]]:
        database = self.site.database()
        return {row["host"]: row for row in top.latest(database, "host")} if database else {}
