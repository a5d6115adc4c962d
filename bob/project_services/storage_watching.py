"""The leader's loops for shares and for S3."""

from __future__ import annotations

import time
from abc import ABC, abstractmethod
from collections.abc import Callable

from bob.clients.consul import Consul
from bob.clients.openstack import Client
from bob.errors import BobError
from bob.keys import ACTED_KEY, S3_QUOTAS
from bob.operations.reports import report
from bob.project_services import features
from bob.project_services.netns.ports import Ports
from bob.project_services.s3 import accounts
from bob.project_services.shares.gateways import PREFIX, Gateways
from bob.state.cluster_records import ClusterRecords
from bob.storage import record
from healthcheck.findings import Finding, Level
from sidecars.netns.records import GROUPS

STALE_SECONDS, USAGE_SECONDS = 300.0, 60.0


class Watcher(ABC):
    """Reports a feature's findings, or that it cannot get them."""

    feature: str

    def __init__(self, consul: Consul, store: ClusterRecords, api: Callable[[], Client]) -> None:
        self._consul, self._store, self._api = consul, store, api
        self._worked = time.monotonic()

    @abstractmethod
    def _sync(self) -> list[Finding]:
        """Do the feature's work."""

    def _end(self) -> None:
        report(self._consul, self.feature)

    def step(self) -> None:
        """Run once. Raises `BobError`."""
        try:
            if self.feature in features.deployed(self._consul):
                report(self._consul, self.feature, *self._sync())
            else:
                self._end()
            self._worked = time.monotonic()
        except BobError:
            if time.monotonic() - self._worked > STALE_SECONDS:
                what, cure = "the robot cannot apply changes", "See: journalctl -u bob-agent"
                report(self._consul, self.feature, Finding(Level.WARNING, self.feature, what, cure))
            raise


class Shares(Watcher):
    """Keeps the NFS gateways."""

    feature = features.SHARES
    _gateways: Gateways | None = None

    def _sync(self) -> list[Finding]:
        self._gateways = self._gateways or Gateways(self._consul, self._store)
        found = record.working(self._consul)
        return self._gateways.sync(self._api(), found[1]) if found else []

    def _end(self) -> None:
        for key in self._consul.kv.keys(GROUPS + PREFIX):
            self._store.put(key, None)
        super()._end()


class Buckets(Watcher):
    """Syncs the S3 accounts every minute, and after an action of the console."""

    feature = features.S3
    _seen: object = None
    _found: tuple[Finding, ...] = ()

    def _sync(self) -> list[Finding]:
        kv = self._consul.kv
        seen = kv.get(ACTED_KEY), kv.list(S3_QUOTAS), time.monotonic() // USAGE_SECONDS
        if seen != self._seen:
            found = accounts.sync(self._consul, self._store).items()
            full = (e.finding(Ports(self._api()).project_name(p)) for p, e in found if e.is_full)
            self._found, self._seen = tuple(full), seen
        return [*self._found]
