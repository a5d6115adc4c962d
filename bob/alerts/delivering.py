"""Delivers messages in order and at least once, to each recipient independently."""

from __future__ import annotations

import threading
from collections.abc import Callable

from bob import logs
from bob.alerts import progress, store, targets
from bob.alerts.progress import LOST, Delivery
from bob.clients.consul import Consul
from bob.daemon import codec
from bob.errors import BobError
from bob.keys import ALERT_DELIVERIES, ALERT_TARGETS_KEY
from bob.monitoring import documents, webhooks
from bob.monitoring.webhooks import Proxy
from bob.waiting import Deadline
from healthcheck.findings import Finding, Level

FIRST_RETRY, LAST_RETRY = 5.0, 300.0
CALM_SECONDS = 30.0
NO_TARGET = Finding(Level.NOTE, "alerts", "are sent to no target", "bob alert add-target URL")


class Courier:
    """Delivers queued messages, with one thread per target. Call `step` from a single thread."""

    def __init__(self, cluster: str, consul: Consul, leads: Callable[[], bool]) -> None:
        self._cluster = cluster
        self._consul = consul
        self._leads = leads
        self._threads: dict[str, threading.Thread] = {}
        self._retries: dict[str, Deadline] = {}
        self._next = Deadline(0)

    def step(self, *, news: bool) -> None:
        """Start the deliveries that are due. Raises `BobError`.

        Set `news` if a message was just recorded, to skip the polling interval.
        """
        if not news and not self._next.passed():
            return
        self._next = Deadline(0)
        urls, waiting = documents.read(self._consul, ALERT_TARGETS_KEY), False
        last = store.load(self._consul)[0].sequence
        for name, delivery in targets.deliveries(self._consul).items():
            if name not in urls or delivery.sent >= last:
                continue
            waiting = True
            due = delivery.tried < last or self._retries.get(name, Deadline(0)).passed()
            if due and not (name in self._threads and self._threads[name].is_alive()):
                arguments = name, urls[name], last
                self._threads[name] = threading.Thread(
                    target=self._run, args=arguments, daemon=True
                )
                self._threads[name].start()
        documents.report(self._consul, "targets", None if urls else NO_TARGET)
        self._next = Deadline(FIRST_RETRY if waiting else CALM_SECONDS)

    def _run(self, name: str, url: str, last: int) -> None:
        failed: set[str] = set()
        try:
            proxy = webhooks.proxy_of(self._consul)
            while self._leads() and self._deliver_next(name, url, proxy, last, failed):
                pass
        except (BobError, OSError) as error:
            logs.get().warning("alert not delivered", target=name, error=str(error))
        if failed:
            before = self._retries[name].seconds if name in self._retries else FIRST_RETRY / 2
            self._retries[name] = Deadline(min(2 * before, LAST_RETRY))
        else:
            self._retries.pop(name, None)

    def _deliver_next(self, name: str, url: str, proxy: Proxy, last: int, failed: set[str]) -> bool:
        """Send the next message and return whether to continue.

        Recipients that still need the message are added to `failed`.
        """
        entry = self._consul.kv.get(ALERT_DELIVERIES + name, consistent=True)
        if entry is None:
            return False
        known = codec.load(Delivery, entry.value)
        batch = progress.next_batch(known, last - store.KEPT + 1, last, failed)
        if batch is None:
            return False
        if message := store.message(self._consul, batch.number):
            message = progress.with_notice(message, batch.skipped)
            outcomes = targets.send_to(url, batch.recipients, self._cluster, message, proxy)
        else:
            outcomes = dict.fromkeys(batch.recipients, LOST)
        result = progress.after(known, batch, outcomes, last, failed)
        failed.update(each for each in outcomes if result.recipients[each].sent < batch.number)
        # Record progress even after losing leadership, so the next leader sends no duplicate.
        stored = self._consul.kv.put(entry.key, codec.dump(result), cas=entry.modify_index)
        if stored:
            documents.report(self._consul, f"target-{name}", _finding(name, result))
        return stored


def _finding(name: str, delivery: Delivery) -> Finding | None:
    if not delivery.error:
        return None
    return Finding(
        Level.WARNING,
        f"alert target {name}",
        f"does not accept messages: {delivery.error}",
        f"Bob keeps retrying. Fix it, or: bob alert remove-target {name}",
    )
