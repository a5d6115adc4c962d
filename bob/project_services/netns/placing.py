"""The leader's loop that keeps two replicas of each group, and relays its configuration to them."""

from __future__ import annotations

import json
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import contextmanager, suppress
from dataclasses import replace
from typing import TypeVar

from bob import logs
from bob.clients.consul import Consul
from bob.errors import BobError, LockLost, Temporary, UsageError
from bob.keys import PAUSE_KEY
from bob.operations.reports import report
from bob.project_services.netns import decide, sense
from bob.project_services.netns.decide import Host
from bob.project_services.netns.ports import Ports
from bob.project_services.netns.sense import Lasting
from bob.state.cluster_records import ClusterRecords
from bob.state.pause import parse_pause
from sidecars.netns import records
from sidecars.netns.records import Group, Placement, Status

WAIT_SECONDS, IDLE_SECONDS, RETRY_SECONDS, AUDIT_SECONDS, SUBNET_SECONDS = (
    4.0,
    30.0,
    10.0,
    60.0,
    300.0,
)
FAILING_SECONDS, AVOID_SECONDS, REPORT_SECONDS = 120.0, 600.0, 45.0
RELAY_SECONDS = 1.0
T = TypeVar("T")


class Placer:
    """Reconciles placements during one term. `store` writes only while this agent leads."""

    def __init__(self, consul: Consul, store: ClusterRecords, ports: Callable[[], Ports]) -> None:
        self._consul, self._store, self._connect = consul, store, ports
        self._client: Ports | None = None
        self._index, self._audit_due, self._status = 0, 0.0, Status()
        self._groups: dict[str, Group] = {}
        self._assigned: dict[str, object] = {}
        self._protected: list[str] = []
        self._retry: dict[str, float] = {}
        self._refresh: dict[str, float] = {}
        self._avoided: dict[tuple[str, str], float] = {}
        self._silent, self._faulty = Lasting[str](sense.LOST_SECONDS), Lasting[str](REPORT_SECONDS)
        self._failing = Lasting[tuple[str, str]](FAILING_SECONDS)

    def step(self) -> None:
        """Wait briefly for a change of the groups, and reconcile once. Raises `BobError`."""
        self._await_groups()
        consul, now = self._consul, time.monotonic()
        hosts, self._status = sense.hosts(consul, self._silent, now), sense.status(consul)
        if is_audit := now >= self._audit_due:
            self._audit_due, self._protected = now + AUDIT_SECONDS, sense.protected(consul)
            self._assigned = dict.fromkeys(consul.kv.keys(records.ASSIGNMENTS))
            self._store.put(records.PROTECTED_KEY, json.dumps(self._protected))
        self._forget_states(hosts)
        self._assign()  # first, as it needs no Neutron
        self._note_failures(hosts, now)
        pause = consul.kv.get(PAUSE_KEY)
        if pause and parse_pause(pause.value).in_force(time.time()):
            hosts, self._avoided = {k: replace(each, lost=False) for k, each in hosts.items()}, {}
        for name in (*self._groups, *self._status.placements.keys() - self._groups.keys()):
            if now >= self._retry.get(name, 0):
                with self._attempt(name):
                    self._place(name, hosts) if name in self._groups else self._remove(name)
        if is_audit:
            with self._attempt(""):
                self._audit()
        self._report(hosts, now)

    def _neutron(self, call: Callable[[Ports], T]) -> T:
        """Call Neutron, and meanwhile relay changes of the groups, as a failover makes it slow."""

        def ask() -> T:
            self._client = self._client or self._connect()
            return call(self._client)

        with ThreadPoolExecutor(1) as pool:
            answer, seen = pool.submit(ask), None
            while not wait([answer], RELAY_SECONDS).done:
                with suppress(Temporary):
                    if (version := self._consul.kv.version(records.GROUPS)) != seen:
                        self._groups |= self._read_groups()  # the next step sees removals
                        self._assign()
                        seen = version
            return answer.result()

    def _read_groups(self) -> dict[str, Group]:
        found = self._consul.kv.list(records.GROUPS)
        return {e.key.removeprefix(records.GROUPS): Group.parse(e.value) for e in found}

    def _await_groups(self) -> None:
        kv, seconds = self._consul.kv, WAIT_SECONDS if self._status.placements else IDLE_SECONDS
        if (index := kv.await_change(records.GROUPS, self._index, seconds)) != self._index:
            self._groups, self._index = self._read_groups(), index

    @contextmanager
    def _attempt(self, name: str) -> Iterator[None]:
        """Keep one group's failure from blocking the others."""
        try:
            yield
            self._retry.pop(name, None)
        except LockLost:
            raise
        except BobError as error:
            if name not in self._retry:
                logs.get().warning("namespaces", group=name, error=str(error))
            self._retry[name], self._client = time.monotonic() + RETRY_SECONDS, None
            if isinstance(error, UsageError) and name in self._status.placements:
                self._save(name, replace(self._status.placements[name], error=error.message))

    def _save(self, name: str, placement: Placement) -> Placement:
        if placement != self._status.placements.get(name):
            self._store.put(records.PLACEMENTS + name, placement.dump())
            self._status.placements[name] = placement
            self._assign()
        return placement

    def _assign(self) -> None:
        wanted = {
            f"{records.ASSIGNMENTS}{host}/{name}": each
            for name, placement in self._status.placements.items()
            if name in self._groups
            for host, each in decide.assignments(
                self._groups[name], placement, self._protected
            ).items()
        }
        for key in self._assigned.keys() - wanted.keys():
            self._store.put(key, None)
            del self._assigned[key]
        for key, each in wanted.items():
            if self._assigned.get(key) != each:
                self._store.put(key, each.dump())
                self._assigned[key] = each

    def _forget_states(self, hosts: dict[str, Host]) -> None:
        """Delete what a host that is down has last reported."""
        known = {host for each in self._status.states.values() for host in each}
        silent = {name for name in known if name not in hosts or not hosts[name].reports}
        failed = self._consul.catalog.failed_nodes().value if silent else ()
        for name in silent:
            if name not in hosts or name in failed or hosts[name].lost:
                self._store.delete_tree(f"{records.STATES}{name}/")
                self._store.put(records.COUNTERS + name, None)
                for each in self._status.states.values():
                    each.pop(name, None)

    def _note_failures(self, hosts: dict[str, Host], now: float) -> None:
        """Avoid a host on which a replica does not start, while its peer works."""
        idle = []
        for name in self._groups:
            states = self._status.of(name)
            if any(each.role for each in states.values()):
                stuck = (host for host, each in states.items() if not (each.role or each.rejected))
                idle += [(name, host) for host in stuck if host in hosts and hosts[host].reports]
        self._avoided = {pair: until for pair, until in self._avoided.items() if until > now}
        self._avoided |= dict.fromkeys(self._failing(idle, now), now + AVOID_SECONDS)

    def _place(self, name: str, hosts: dict[str, Host]) -> None:
        group, placements = self._groups[name], self._status.placements
        first = Placement(_title(group, group.project), pinned=group.pinned is not None)
        known = placements.get(name) or self._save(name, first)
        load = Counter(host for each in placements.values() for host in each.hosts)
        failing = [host for its, host in self._avoided if its == name]
        states = self._status.states.get(name, {})
        if group.pinned is None:
            plan = decide.plan(known, states, hosts, load, failing)
        else:
            plan = decide.follow(group.pinned, known, states, hosts)
        if plan != decide.Plan():
            logs.get().info("namespaces", group=name, **vars(plan))
        marked = (replace(e, retired=e.retired or e.host in plan.retire) for e in known.replicas)
        known = self._save(name, replace(known, replicas=tuple(marked)))
        for each in (e for e in known.replicas if e.host in plan.release):
            self._delete(each.port)
            known = self._without(name, {each.port})
        if not known.subnet or time.monotonic() >= self._refresh.get(name, 0):
            title = _title(group, self._neutron(lambda e: e.project_name(group.project)))
            known = replace(
                known, title=title, subnet=self._neutron(lambda e: e.subnet(group.subnet))
            )
            known, self._refresh[name] = self._save(name, known), time.monotonic() + SUBNET_SECONDS
        new = []
        if plan.add and (subnet := known.subnet):
            new = self._neutron(lambda e: e.create(name, group, subnet, plan.add))
        self._save(name, replace(known, replicas=(*known.replicas, *new), error=""))

    def _delete(self, port: str) -> None:
        self._neutron(lambda e: e.delete(port))

    def _without(self, name: str, ports: set[str]) -> Placement:
        known = self._status.placements[name]
        left = tuple(each for each in known.replicas if each.port not in ports)
        return self._save(name, replace(known, replicas=left))

    def _remove(self, name: str) -> None:
        for each in self._status.placements[name].replicas:
            self._delete(each.port)
        self._store.put(records.PLACEMENTS + name, None)
        del self._status.placements[name]
        self._refresh.pop(name, None)

    def _audit(self) -> None:
        """Delete the ports of interrupted requests, and replace those that Neutron has lost."""
        existing, placements = self._neutron(lambda e: e.existing()), self._status.placements
        recorded = {each.port for placement in placements.values() for each in placement.replicas}
        for port in existing - recorded:
            self._delete(port)
        for name in placements:
            self._without(name, recorded - existing)

    def _report(self, hosts: dict[str, Host], now: float) -> None:
        found = {
            name: [
                *decide.findings(
                    self._groups[name], each, self._status.of(name), hosts, time.time()
                )
            ]
            for name, each in self._status.placements.items()
            if name in self._groups and not each.pinned  # its own service judges such a group
        }
        bad = self._faulty((name for name in found if any(e.bad for e in found[name])), now)
        shown = (e for name in sorted(found) for e in found[name] if name in bad or not e.bad)
        report(self._consul, "namespaces", *shown)


def _title(group: Group, project: str) -> str:
    text = f"{group.title[:80]} of {project}"
    return "".join(each if each.isprintable() else " " for each in text)
