"""Runs the leader's loops of `bob.project_services`. They are loaded only once deployed."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from bob import keys, logs
from bob.agent import metal, storage_services
from bob.clients.consul import Consul
from bob.clients.nomad import Nomad
from bob.clients.openstack import Client
from bob.daemon.parts import Works, paced
from bob.election import Elector
from bob.errors import BobError, Temporary
from bob.operations.reports import report
from bob.state.cluster_records import ClusterRecords

if TYPE_CHECKING:
    from bob.project_services.k8s.watching import Watcher as Clusters
    from bob.project_services.netns.placing import Placer
    from bob.project_services.routers import Watcher as Routers
    from bob.project_services.watching import Watcher

UNUSED_SECONDS, FOLLOWER_SECONDS, WATCH_SECONDS, ANSWER_SECONDS = 15.0, 3.0, 5.0, 30.0
CLUSTER_SECONDS, ROUTER_SECONDS = 2.0, 60.0
ROUTER_HOSTS = "router-hosts"


class ProjectServices:
    """A server's workers for namespaces, network and storage services, and Kubernetes."""

    def __init__(self, consul: Consul, nomad: Callable[[], Nomad], elector: Elector) -> None:
        self._consul, self._nomad, self._elector = consul, nomad, elector
        self._store = ClusterRecords(consul, elector.commit)
        self._placer: Placer | None = None
        self._watcher: Watcher | None = None
        self._routers: Routers | None = None
        self._router_fault = logs.Fault(ROUTER_HOSTS)
        self._clusters: Clusters | None = None
        self._epoch = 0

    def works(self) -> Works:
        storage = storage_services.works(self._consul, self._elector, self._api)
        return {
            **paced("namespaces", self._place),
            **paced("routers", self._watch),
            **paced(ROUTER_HOSTS, self._check_routers),
            **storage,
            **metal.works(self._consul, self._elector, self._api),
            **paced("kubernetes", self._keep_clusters),
        }

    def _api(self, login: Mapping[str, str] | None = None) -> Client:
        from bob.census import access

        if not (login := login or access.login(self._consul, self._nomad(), inside=True)):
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

    def _check_routers(self) -> float:
        if not self._elector.leads:
            self._routers = None
        elif not self._consul.kv.get(f"{keys.SERVICES}neutron"):
            self._routers = None
            report(self._consul, ROUTER_HOSTS)
        else:
            from bob.project_services.routers import Watcher

            self._routers = self._routers or Watcher(self._consul, ROUTER_HOSTS, self._api)
            try:
                self._routers.step()
                self._router_fault.passed()
            except BobError as error:  # no early retry: other findings name a failed API
                self._router_fault.failed(error)
        return ROUTER_SECONDS

    def _keep_clusters(self) -> float:
        kv = self._consul.kv
        if not self._elector.leads:
            self._clusters = None
            return FOLLOWER_SECONDS
        if not (kv.keys(keys.K8S_CLUSTERS) or kv.get(f"{keys.HEALTH_REPORTS}k8s")):
            self._clusters = None
            return CLUSTER_SECONDS if kv.keys(keys.K8S_RELEASES) else UNUSED_SECONDS
        if self._clusters is None:
            from bob.project_services.k8s import keeping, watching

            self._clusters = watching.Watcher(
                keeping.Clients(self._consul, self._store, self._nomad, self._api)
            )
        self._clusters.step()
        return CLUSTER_SECONDS
