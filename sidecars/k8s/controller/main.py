"""Runs the control loops, each in a thread that changes wake, and writes their report."""

from __future__ import annotations

import json
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from sidecars.k8s.controller import joining, nodes, passes, services, setup, volumes
from sidecars.k8s.controller.clients import Cloud, Kube
from sidecars.k8s.controller.passes import Pass
from sidecars.k8s.programs import CONFIG, RUN
from sidecars.k8s.records import Orders
from sidecars.netns.kubernetes import ORDERS, REPORT
from sidecars.netns.records import Json
from sidecars.runtime.daemon import Daemon, serve
from sidecars.runtime.files import write_durably
from sidecars.runtime.log import LOG

Loop = Callable[[Pass], None]
LOOPS: dict[Loop, tuple[str, ...]] = {
    setup.reconcile: (),
    setup.list_workloads: tuple(f"/apis/apps/v1/{each.lower()}s" for each in setup.WORKLOADS),
    joining.reconcile: (passes.REQUESTS,),
    nodes.reconcile: (passes.NODES,),
    services.reconcile: (passes.SERVICES,),
    volumes.reconcile: (passes.CLAIMS, passes.VOLUMES, passes.ATTACHMENTS),
}
"""Each loop, and the collections that wake it."""
GAP_SECONDS, RETRY_SECONDS, IDLE_SECONDS, MOST_FAULTS = 0.5, 30.0, 300.0, 5


class Controller(Daemon):
    """Reads the orders and writes the report."""

    interruptible = True

    def __init__(self) -> None:
        super().__init__()
        self._kube, self._cloud, self._read = Kube(), Cloud(), b""
        self._woken = {loop: threading.Event() for loop in LOOPS}
        self._passes: dict[Loop, Pass] = {}

    def start(self) -> None:
        while not self._kube.is_ready():  # the replica restarts a controller that stays silent
            time.sleep(GAP_SECONDS)
        self.cycle()
        for loop, watched in LOOPS.items():
            threading.Thread(target=self._repeat, args=(loop,), daemon=True).start()
            for each in watched:
                threading.Thread(target=self._watch, args=(loop, each), daemon=True).start()

    def cycle(self) -> None:
        if (content := Path(CONFIG, ORDERS).read_bytes()) != self._read:
            self._orders, self._read = Orders.parse(content), content
            self._cloud.login = self._orders.login
            for event in self._woken.values():
                event.set()
        done = [*self._passes.values()]
        report: Json = {key: value for each in done for key, value in each.report.items()}
        report["faults"] = sorted({fault for each in done for fault in each.faults})[:MOST_FAULTS]
        report["revoked"] = self._cloud.is_revoked
        write_durably(Path(RUN, REPORT), json.dumps(report))

    def _repeat(self, loop: Loop) -> None:
        woken, busy, logged = self._woken[loop], 0, list[str]()
        while True:
            woken.clear()
            this = Pass(self._kube, self._cloud.send, self._orders)
            try:
                loop(this)
            except Exception as error:  # the cluster's admins control all that a loop reads
                this.faults.append(f"{loop.__module__.rpartition('.')[2]}: {str(error)[:300]}")
            for each in {*this.faults} - {*logged}:
                LOG.warning("%s: %s", this.orders.name, each)
            self._passes[loop], logged = this, this.faults
            # What does not settle is retried ever more rarely, which spares OpenStack.
            busy = busy + 1 if this.again else 2 * busy + 5 if this.faults else 0
            busy = min(busy, int(10 * RETRY_SECONDS))
            time.sleep(GAP_SECONDS)
            if woken.wait(1 + busy / 10 if busy else IDLE_SECONDS):
                busy = 0

    def _watch(self, loop: Loop, collection: str) -> None:
        while True:
            with suppress(Exception):  # the loop reports an API server that is down
                for _ in self._kube.changes(collection):
                    self._woken[loop].set()
            time.sleep(2 * GAP_SECONDS)


if __name__ == "__main__":
    serve(Controller)
