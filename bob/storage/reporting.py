"""Poll Ceph on the leader and publish its status in Consul KV."""

from __future__ import annotations

import time
from collections.abc import Callable

from bob.clients.consul import Consul, Txn, TxnResult
from bob.keys import STORAGE_REPORT_KEY
from bob.storage.record import working
from bob.storage.sensing import look
from bob.waiting import Deadline, sleep

SECONDS = 15.0
REST_SECONDS, LOOK_SECONDS = 4.0, 1.0


class Reporting:
    """The publisher of the storage report.

    `consul` needs the robot's permissions. `commit` writes only while this agent is the leader.
    """

    def __init__(
        self, consul: Consul, leads: Callable[[], bool], commit: Callable[[Txn], TxnResult]
    ) -> None:
        self._consul = consul
        self._leads = leads
        self._commit = commit

    def look(self) -> None:
        """Publish one report. Does nothing unless Ceph is deployed and this agent is the leader."""
        if not self._leads() or (found := working(self._consul)) is None:
            return
        storage, ceph = found
        deadline = Deadline(REST_SECONDS)
        while True:
            report = look(ceph, storage, time.time())
            # Placement groups are briefly inactive when they change OSDs, which is not a problem.
            rests = report.stopped and all(disk.up for disk in report.disks)
            if not rests or deadline.passed():
                break
            sleep(LOOK_SECONDS)
        self._commit(self._consul.txn().set(STORAGE_REPORT_KEY, report.dump()))
