"""The leader's loop over all clusters, and their findings."""

from __future__ import annotations

import time
from collections import Counter
from dataclasses import replace

from bob import logs
from bob.errors import LockLost
from bob.keys import ACTED_KEY, ACTIVE, PAUSE_KEY, ROUTINES
from bob.operations.reports import report
from bob.project_services.k8s import listing, machines, records
from bob.project_services.k8s.keeping import Clients, Facts, Keeper
from bob.project_services.netns import sense
from bob.project_services.netns.sense import Lasting
from bob.services.tls.endpoint import INTERNAL_CA, ca_certificate
from bob.state.pause import parse_pause
from bob.state.view import RECOVERY
from healthcheck.findings import Finding, Level
from sidecars.netns.records import Placement

SHUTDOWN = f"{ACTIVE}power"  # held by `bob shutdown` until the site is back
GRACE_SECONDS = {
    listing.CHANGING: 600.0,
    "start": 240.0,
    "deletion": 240.0,
    "replicas": 120.0,
    "": 45.0,
}
"""How long a finding of each code must last, so that normal changes raise no alert."""


class Watcher:
    """Runs a `Keeper` for each cluster, during one term."""

    def __init__(self, clients: Clients) -> None:
        self._clients, self._silent = clients, Lasting[str](sense.LOST_SECONDS)
        self._keepers: dict[str, Keeper] = {}
        self._lasting = {code: Lasting[tuple[str, str]](e) for code, e in GRACE_SECONDS.items()}
        self._ca = ""
        self._fault = logs.Fault("kubernetes")

    def step(self) -> None:
        """Reconcile each cluster once. Raises `BobError`."""
        consul, found = self._clients.consul, list[Finding]()
        if consul.kv.get(ROUTINES + RECOVERY):  # OpenStack's database is not back yet
            return
        if self._ca != (ca := ca_certificate(consul, INTERNAL_CA)):
            self._ca, self._keepers = ca, {}  # new keepers log in, and give the controllers that CA
        specs, facts = records.specs(consul), self._facts()
        self._keepers = {e.id: self._keepers.get(e.id) or Keeper(self._clients, e) for e in specs}
        for spec in specs:
            place = facts.status.placements.get(
                spec.group, Placement(f"Kubernetes cluster {spec.name}")
            )
            try:
                (keeper := self._keepers[spec.id]).step(spec, facts)
                found += listing.findings(
                    keeper.cluster, facts.hosts, place.title, place.error, time.time()
                )
            except LockLost:
                raise
            except Exception as error:  # one cluster must not stop the others
                self._fault.failed(error)
                found.append(
                    Finding(
                        Level.WARNING,
                        place.title,
                        "the robot cannot manage it",
                        "See: bob logs bob-agent",
                    )
                )
        now, keyed = time.monotonic(), {(each.subject, each.code): each for each in found}
        due = {code: each(keyed, now) for code, each in self._lasting.items()}
        report(consul, "k8s", *(e for key, e in keyed.items() if key in due.get(e.code, due[""])))

    def _facts(self) -> Facts:
        consul = self._clients.consul
        hosts, status = sense.hosts(consul, self._silent, time.monotonic()), sense.status(consul)
        current = {
            group: {
                host: each for host, each in states.items() if host in hosts and hosts[host].reports
            }
            for group, states in status.states.items()
        }
        pause, acted = consul.kv.get(PAUSE_KEY), consul.kv.get(ACTED_KEY)
        is_paused = pause and parse_pause(pause.value).in_force(time.time())
        return Facts(
            hosts,
            replace(status, states=current),
            Counter(
                host for each in status.placements.values() if each.pinned for host in each.hosts
            ),
            machines.fenced_hosts(consul),
            bool(is_paused or consul.kv.get(SHUTDOWN)),
            acted.modify_index if acted else 0,
        )
