"""Replicates the buffer to one store."""

from __future__ import annotations

import sqlite3
import threading
from collections.abc import Sequence
from itertools import groupby

from sidecars.monitoring.buffer import READ_BYTES, Batch, Buffer
from sidecars.runtime.influx import Client, Endpoint, Failed
from sidecars.runtime.log import LOG, StateLog

IDLE_SECONDS = 30.0
RETRY_SECONDS = 2.0
GATHER_SECONDS = 0.5  # let batches accumulate, as a store syncs each request to disk


class Sender(threading.Thread):
    """A thread that sends buffered batches to one store until `stop` is set.

    `rejected` counts the batches with points that the store refused.
    """

    def __init__(self, buffer: Buffer, store: str, endpoint: Endpoint) -> None:
        super().__init__(name=store, daemon=True)
        self.endpoint = endpoint
        self.stop = threading.Event()
        self.rejected = 0
        self._buffer = buffer
        self._client = Client(endpoint, timeout=15.0)

    def run(self) -> None:
        log = StateLog()
        while not self.stop.is_set():
            try:
                batches = self._buffer.pending(self.name, IDLE_SECONDS)
                if self.stop.is_set():
                    break
                for _, group in groupby(batches, lambda each: (each.database, each.policy)):
                    self._send(list(group))
                log(f"{self.name}: replicating")
                if sum(len(each.lines) for each in batches) < READ_BYTES:
                    self.stop.wait(GATHER_SECONDS)
            except (Failed, sqlite3.OperationalError) as error:
                log(f"{self.name}: buffering: {error}")
                self.stop.wait(RETRY_SECONDS)
        self._client.close()

    def _send(self, batches: Sequence[Batch]) -> None:
        first = batches[0]
        try:
            self._client.write(first.database, b"".join(b.lines for b in batches), first.policy)
        except Failed as error:
            if error.status != 400 and "field type conflict" not in str(error):
                raise
            if len(batches) > 1:  # resend singly, so that one bad batch does not lose the others
                for batch in batches:
                    self._send([batch])
            else:
                self.rejected += 1
                LOG.warning("%s rejected points: %s", self.name, error)
        self._buffer.acknowledge(self.name, batches[-1].id)
