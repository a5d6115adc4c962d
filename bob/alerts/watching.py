"""The leader's loop: sense, decide, and record the messages."""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import replace
from math import inf

from bob import keys
from bob.alerts import hosts, lifecycle, rules, scaling, sense, store, weekly
from bob.alerts.decide import decide
from bob.alerts.facts import Evaluation, Facts
from bob.alerts.model import INFO, Message, State
from bob.clients.consul import Consul, KvEntry, Txn, TxnResult
from bob.errors import Temporary, UsageError
from bob.monitoring import documents
from bob.monitoring.database import Database
from bob.state.cluster_records import ClusterRecords
from bob.storage.report import latest
from healthcheck.findings import Finding, Level

# Seconds between two diagnoses. In between, the loop only checks whether anything has changed.
CALM, PENDING, URGENT = 60.0, 15.0, 2.0
CHANGE_SECONDS = 15.0  # each network detects a lost host at a different time
STALE_RULES_SECONDS = 180.0
WATCHED = (keys.HA_HOSTS, keys.HA_CRASHES, keys.ALERT_REQUESTS)
REQUESTS_AT_ONCE = 5


class Watcher:
    """Runs the alerting cycles and evaluates the rules on the leader.

    `step` and `evaluate_rules` each run in their own thread, so that a slow InfluxDB cannot delay
    alerts. `succeeded` is the monotonic time of the last complete cycle.
    """

    def __init__(
        self, consul: Consul, commit: Callable[[Txn], TxnResult], repairs: deque[str]
    ) -> None:
        self.succeeded = -inf
        self._consul = consul
        self._commit = commit
        self._repairs = repairs
        self._seen: object = None
        self._changed = self._due = self._evaluated = -inf
        self._results: Mapping[str, Evaluation] = {}

    def step(self) -> bool:
        """Run a cycle if one is due; return whether it recorded messages. Raises `BobError`."""
        watched, now = self._consul.kv.lists(WATCHED), time.monotonic()
        seen = sense.alive(self._consul), watched[keys.HA_HOSTS], watched[keys.HA_CRASHES]
        if seen != self._seen:
            self._seen, self._changed, self._due = seen, now, now
        requests = watched[keys.ALERT_REQUESTS][:REQUESTS_AT_ONCE]
        if now < self._due and not requests and not self._repairs:
            return False
        known, index = store.load(self._consul)
        facts = sense.sense(self._consul, known)
        facts = replace(facts, repairs=tuple(self._repairs), rules=self._rules())
        state, messages = decide(known, facts)
        messages += [self._requested(entry, facts) for entry in requests]
        if weekly.is_due(known.reported, facts.now):
            state = replace(state, reported=facts.now)
            silenced = lifecycle.is_silenced(weekly.REPORT, facts.silences, facts.now)
            if known.reported and not silenced:
                messages.append(self._report(weekly.REPORT, facts))
        if messages or state != known:
            txn = store.saving(self._consul, state, index, messages)
            for entry in requests:
                txn.delete(entry.key)
            if not self._commit(txn).ok:
                raise Temporary("the state of the alerts was changed concurrently")
        for _ in facts.repairs:
            self._repairs.popleft()
        self.succeeded = time.monotonic()
        urgent = now - self._changed < CHANGE_SECONDS
        self._due = now + (URGENT if urgent else _interval(state, facts.now))
        return bool(messages)

    def evaluate_rules(self, database: Database | None) -> None:
        """Query each rule. If InfluxDB is down, the rules' alerts stay as they are."""
        results, fault, stored = {}, "", rules.stored(self._consul).rules
        for rule in stored:
            try:
                if database is None:
                    raise Temporary("monitoring is not deployed")
                results[rule.name] = rules.evaluate(
                    rule, database.query(*rule.query(), rule.database)
                )
            except UsageError as error:
                fault = f"{rule.name} is invalid: {error}"
            except Temporary:
                fault = "cannot be evaluated: monitoring is unavailable"
                break
        if _ids(results) != _ids(self._results):
            self._due = -inf
        self._results, self._evaluated = results, time.monotonic()
        finding = Finding(
            Level.WARNING, "alert rules", fault, "bob alert ls; bob monitoring status"
        )
        documents.report(self._consul, "rules", finding if fault else None)
        if any(rule.scale for rule in stored):
            now, records = time.time(), ClusterRecords(self._consul, self._commit)
            steps = scaling.due(stored, results, store.load(self._consul)[0].alerts, now)
            scaling.request(self._consul, records, steps.values(), now)

    def _rules(self) -> dict[str, Evaluation]:
        results = self._results if time.monotonic() - self._evaluated < STALE_RULES_SECONDS else {}
        # Not validated: rules of a newer release must not stop the built-in alerts.
        stored = documents.read(self._consul, keys.ALERT_RULES_KEY).get("rules", ())
        names = (rule["name"] for rule in stored)
        return {name: results.get(name, Evaluation(rules.UNKNOWN)) for name in names}

    def _requested(self, request: KvEntry, facts: Facts) -> Message:
        name = request.key.removeprefix(keys.ALERT_REQUESTS)
        if name.startswith(weekly.REPORT):
            return self._report(name, facts)
        return lifecycle.message(name, INFO, "test", ["Alerts reach this target."], facts.now)

    def _report(self, name: str, facts: Facts) -> Message:
        history = store.history(self._consul).values()
        return weekly.report(name, facts, history, latest(self._consul)[1])


def _ids(results: Mapping[str, Evaluation]) -> object:
    return {name: (each.state, [c.id for c in each.causes]) for name, each in results.items()}


def _interval(state: State, now: float) -> float:
    for incident in state.incidents.values():
        moving = any(not vm.host for vm in incident.vms.values())
        if now - incident.since < (3 * hosts.EVACUATION_SECONDS if moving else CHANGE_SECONDS):
            return URGENT
    changing = (not a.sent or a.grown or (a.firing and a.cleared) for a in state.alerts.values())
    return PENDING if any(changing) else CALM
