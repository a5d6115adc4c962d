"""Decides when each task of this package runs, and reports those that keep failing."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from functools import partial

from bob import keys, logs
from bob.census import access
from bob.clients.consul import Consul
from bob.clients.nomad import Nomad
from bob.clients.openstack import Client
from bob.clients.openstack.session import SharedToken
from bob.errors import BobError, ScopeHeld, Temporary
from bob.governance import checks, mail, running
from bob.identity import directories, grants
from bob.monitoring import documents
from bob.state import cluster_records
from bob.state.view import ClusterView
from bob.waiting import Deadline
from healthcheck.findings import Finding, Level
from inventory import NetworkName

DIRECTORY_SECONDS, QUOTA_SECONDS, SWEEP_SECONDS = 60.0, 900.0, 600.0
FIRST_RETRY, LAST_RETRY, REPORT_AFTER = 5.0, 300.0, 900.0
Tasks = dict[str, tuple[Callable[[], object], float]]


class Scheduler:
    """Runs the tasks of one `queue`: requests, notices or checks. Not thread-safe."""

    def __init__(
        self,
        queue: str,
        cluster: str,
        networks: Mapping[NetworkName, Consul],
        nomad: Callable[[], Nomad],
    ) -> None:
        self._queue, self._cluster, self._networks, self._nomad = queue, cluster, networks, nomad
        self._consul, self._token = networks[NetworkName.MGMT], SharedToken()
        self._next: dict[str, Deadline] = {}
        self._failing: dict[str, tuple[float, str]] = {}
        self._reported: list[str] | None = None
        self._changed = 0

    def step(self, due: Sequence[str], leads: Callable[[], bool]) -> None:
        """Run the tasks for these keys whose time has come."""
        queues = {"requests": self._requests, "notices": self._notices, "checks": self._checks}
        tasks = queues[self._queue](due)
        self._next = {name: self._next.get(name, Deadline(0)) for name in tasks}
        self._failing = {name: each for name, each in self._failing.items() if name in tasks}
        for name, (task, seconds) in tasks.items():
            if self._next[name].passed() and leads():
                self._next[name] = Deadline(self._attempt(name, task) or seconds)
        now = time.monotonic()
        stuck = [
            f"{name}: {error}"
            for name, (since, error) in self._failing.items()
            if now - since > REPORT_AFTER
        ]
        if stuck[:1] != self._reported:
            found = (
                Finding(Level.WARNING, f"queued {self._queue}", e, "Bob keeps retrying.")
                for e in stuck[:1]
            )
            documents.report(self._consul, f"queued-{self._queue}", *found)
            self._reported = stuck[:1]

    def _attempt(self, name: str, task: Callable[[], object]) -> float:
        """Run a task, and return 0 or the seconds until its retry."""
        try:
            task()
        except ScopeHeld:
            return FIRST_RETRY
        except Exception as error:  # one bad record must not block the others
            if name not in self._failing:
                logs.get().warning(name, error=str(error), exc_info=not isinstance(error, BobError))
            since = self._failing.get(name, (time.monotonic(), ""))[0]
            self._failing[name] = since, str(error)
            return min(max(FIRST_RETRY, time.monotonic() - since), LAST_RETRY)
        self._failing.pop(name, None)
        return 0.0

    def _api(self) -> Client:
        if not (login := access.login(self._consul, self._nomad(), inside=True)):
            raise Temporary("the cluster has no cloud")
        return Client(login, token=self._token)

    def _requests(self, due: Sequence[str]) -> Tasks:
        def view() -> ClusterView:
            return cluster_records.sense(self._networks, self._nomad())

        found = (key.removeprefix(keys.DUE_TICKETS) for key in due)
        return {
            f"request {e}": (partial(running.advance, self._consul, e, view, self._api), 0)
            for e in found
        }

    def _notices(self, due: Sequence[str]) -> Tasks:
        found = (key.removeprefix(keys.DUE_NOTICES) for key in due)
        rest = (self._cluster, self._api, time.time())
        return {f"notice {e}": (partial(mail.send, self._consul, e, *rest), 0) for e in found}

    def _checks(self, due: Sequence[str]) -> Tasks:
        consul = self._consul
        if not due or consul.kv.get(keys.EVACUATION_KEY):
            return {}
        found: Tasks = {
            "uploads": (lambda: checks.sweep_uploads(consul, self._api, time.time()), SWEEP_SECONDS)
        }
        if entry := consul.kv.get(keys.DUE_CHECKS_KEY):
            found["directories"] = self._check_directories, DIRECTORY_SECONDS
            found["departments"] = lambda: checks.report_excess(consul, self._api()), QUOTA_SECONDS
            found["auditors"] = lambda: grants.extend_auditors(self._api()), QUOTA_SECONDS
            if entry.modify_index != self._changed:  # a change is under way, so check it soon
                self._changed = entry.modify_index
                self._next = dict.fromkeys(found, Deadline(FIRST_RETRY))
        return found

    def _check_directories(self) -> None:
        found = checks.of_directories(directories.servers(self._api()), time.time())
        documents.report(self._consul, "directories", *found)
