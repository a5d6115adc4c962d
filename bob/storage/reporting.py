"""Has everybody know how the storage is: the leader asks Ceph and writes what it says."""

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
    """`consul` needs the rights of the robot, `commit` writes only while this agent leads."""

    def __init__(
        self, consul: Consul, leads: Callable[[], bool], commit: Callable[[Txn], TxnResult]
    ) -> None:
        self._consul = consul
        self._leads = leads
        self._commit = commit

    def look(self) -> None:
        """Once; without storage, or while another agent leads, nothing is to be done."""
        if not self._leads() or (found := working(self._consul)) is None:
            return
        storage, ceph = found
        deadline = Deadline(REST_SECONDS)
        while True:
            report = look(ceph, storage, time.time())
            # Groups that change their disks rest for a moment: that is no trouble yet.
            rests = report.stopped and all(disk.up for disk in report.disks)
            if not rests or deadline.passed():
                break
            sleep(LOOK_SECONDS)
        self._commit(self._consul.txn().set(STORAGE_REPORT_KEY, report.dump()))
