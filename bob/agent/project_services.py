"""Runs the leader's loops of `bob.project_services`. They are loaded only once deployed."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from bob import keys
from bob.agent import storage_services
from bob.clients.consul import Consul
from bob.clients.nomad import Nomad
from bob.clients.openstack import Client
from bob.daemon.parts import Works, paced
from bob.election import Elector
from bob.errors import Temporary
from bob.state.cluster_records import ClusterRecords

if TYPE_CHECKING:
    from bob.project_services.netns.placing import Placer
    from bob.project_services.watching import Watcher

UNUSED_SECONDS, FOLLOWER_SECONDS, WATCH_SECONDS, ANSWER_SECONDS = 15.0, 3.0, 5.0, 30.0


class ProjectServices:
    """A server's workers for namespaces, VPNs, firewalls and storage services."""

    def __init__(self, consul: Consul, nomad: Callable[[], Nomad], elector: Elector) -> None:
        self._consul, self._nomad, self._elector = consul, nomad, elector
        self._store = ClusterRecords(consul, elector.commit)
        self._placer: Placer | None = None
        self._watcher: Watcher | None = None
        self._epoch = 0

    def works(self) -> Works:
        storage = storage_services.works(self._consul, self._elector, self._api)
        return {**paced("namespaces", self._place), **paced("routers", self._watch), **storage}

    def _api(self) -> Client:
        from bob.census import access

        if not (login := access.login(self._consul, self._nomad(), inside=True)):
            raise Temporary("the cluster has no cloud")
        return Client(login, self._elector.leadership, ANSWER_SECONDS)

    def _place(self) -> float:
        if not self._elector.leads:
            self._placer = None
            return FOLLOWER_SECONDS
        kv = self._consul.kv
        if not (kv.get(f"{keys.SERVICES}netns") or kv.version(keys.NETNS_PLACEMENTS)):
            return UNUSED_SECONDS
        if self._epoch != (epoch := self._elector.leadership().epoch) or self._placer is None:
            from bob.project_services.netns.placing import Placer
            from bob.project_services.netns.ports import Ports

            self._placer = Placer(self._consul, self._store, lambda: Ports(self._api()))
            self._epoch = epoch
        self._placer.step()
        return 0.05

    def _watch(self) -> float:
        if not self._elector.leads or not self._consul.kv.get(keys.NETWORK_EXTENSIONS_KEY):
            self._watcher = None
            return UNUSED_SECONDS
        if self._watcher is None:
            from bob.project_services.watching import Watcher

            self._watcher = Watcher(self._consul, self._store, self._api)
        self._watcher.step()
        return WATCH_SECONDS
