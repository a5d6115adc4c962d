"""Runs `bob.governance` on the leader. It is loaded only once there is work for it."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING

from bob import keys
from bob.clients.consul import Consul
from bob.clients.nomad import Nomad
from bob.daemon.parts import Works, paced
from inventory import NetworkName

if TYPE_CHECKING:
    from bob.governance.scheduling import Scheduler

# Each has a thread, so that a slow mail server or directory delays no approved request.
QUEUES = {
    "requests": (3.0, (keys.DUE_TICKETS,)),
    "notices": (10.0, (keys.DUE_NOTICES,)),
    "checks": (15.0, (keys.DUE_CHECKS_KEY, keys.DUE_UPLOADS)),
}


class Governance:
    """A server's workers for approved requests, notices and checks."""

    def __init__(
        self,
        cluster: str,
        networks: Mapping[NetworkName, Consul],
        nomad: Callable[[], Nomad],
        leads: Callable[[], bool],
    ) -> None:
        self._cluster, self._networks, self._nomad, self._leads = cluster, networks, nomad, leads
        self._schedulers: dict[str, Scheduler] = {}

    def works(self) -> Works:
        return {name: paced(name, partial(self._step, name))[name] for name in QUEUES}

    def _step(self, queue: str) -> float:
        seconds, prefixes = QUEUES[queue]
        if not self._leads():
            self._schedulers.pop(queue, None)
            return seconds
        due = [
            e for e in self._networks[NetworkName.MGMT].kv.keys(keys.DUE) if e.startswith(prefixes)
        ]
        if due and queue not in self._schedulers:
            from bob.governance.scheduling import Scheduler

            self._schedulers[queue] = Scheduler(queue, self._cluster, self._networks, self._nomad)
        if queue in self._schedulers:
            self._schedulers[queue].step(due, self._leads)
        return seconds
