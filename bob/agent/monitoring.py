"""Monitoring, alerts and metering on a server. Each is loaded only once the cluster uses it.

None of these threads can crash or stall the daemon, because the robot matters more.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping
from functools import cached_property
from typing import TYPE_CHECKING

from bob.clients.consul import Consul
from bob.clients.nomad import Nomad
from bob.daemon.parts import Works, paced
from bob.election import Elector
from bob.keys import (
    ALERT_STATE_KEY,
    ALERT_TARGETS_KEY,
    COLLECTOR_KEY,
    ROUTINES,
    SERVICES,
    WEBHOOKS_KEY,
)
from bob.monitoring import database, publishing, settings
from bob.monitoring.store.unit import Unit
from bob.operations.reports import report
from bob.provision.agent_config import AgentConfig
from bob.state.cluster_records import sense
from bob.waiting import Deadline
from inventory import NetworkName

if TYPE_CHECKING:
    from bob.alerts.delivering import Courier
    from bob.alerts.quorum import QuorumWatch
    from bob.alerts.watching import Watcher
    from bob.metering.meter import Meter
    from bob.monitoring.cluster_metrics import ClusterMetrics
    from bob.monitoring.store.keeper import Keeper
    from bob.placement.watching import Watcher as LoadWatcher

SECONDS = 10.0
ALERT_SECONDS, RULE_SECONDS, MINUTE = 1.0, 30.0, 60.0
NO_QUORUM_SECONDS = 60.0


class Monitoring:
    """A server's workers for monitoring, alerts and metering.

    `consul` needs the robot's permissions. `repairs` queues the repairs made by the robot's duties.
    """

    def __init__(
        self,
        config: AgentConfig,
        consul: Consul,
        nomad: Callable[[], Nomad],
        elector: Elector,
        repairs: deque[str],
        networks: Mapping[NetworkName, Consul] | None = None,
    ) -> None:
        self._networks = networks or {NetworkName.MGMT: consul}
        self._load: LoadWatcher | None = None
        self._config = config
        self._consul = consul
        self._nomad = nomad
        self._elector = elector
        self._repairs = repairs
        self._settings = settings.Cached(consul, nomad)
        self._connected: tuple[settings.Settings, database.Database] | None = None
        self._alerting: tuple[Watcher, Courier] | None = None
        self._keeper: Keeper | None = None
        self._quorum: QuorumWatch | None = None
        self._leaderless = Deadline(NO_QUORUM_SECONDS)
        self._next_check = self._next_metrics = self._next_heartbeat = Deadline(0)

    def works(self) -> Works:
        return {
            **paced("monitoring store", self._keep_store),
            **paced("downsampling", self._downsample),
            **paced("cluster metrics", self._collect),
            **paced("metering", self._meter_vms),
            **paced("alerts", self._alert),
            **paced("alert rules", self._evaluate),
            **paced("heartbeat", self._show_life),
            **paced("autoscaling", self._follow_load),
        }

    def _keep_store(self) -> float:
        if self._keeper is None and (Unit().installed or self._settings()):
            from bob.monitoring.store.keeper import Keeper

            self._keeper = Keeper(self._config.node, self._consul, self._settings, Unit())
        return self._keeper.step() if self._keeper else SECONDS

    def _downsample(self) -> float:
        return 0.0 if self._keeper and self._keeper.downsample() else MINUTE

    def _collect(self) -> float:
        if self._elector.leads:
            deployed = self._settings()
            publishing.publish(self._consul, self._elector.commit, deployed)
            if deployed and self._next_metrics.passed():
                self._next_metrics = Deadline(MINUTE - SECONDS / 2)
                self._database(deployed).write(self._metrics.collect(deployed))
        return SECONDS

    def _meter_vms(self) -> float:
        if self._elector.leads and (deployed := self._settings()):
            self._meter.step(deployed, self._database(deployed))
        return SECONDS

    def _alert(self) -> float:
        if not self._elector.leads:
            self._alerting, self._next_check = None, Deadline(0)
        elif self._alerting is None and self._next_check.passed():
            self._alerting, self._next_check = self._start_alerting(), Deadline(SECONDS)
        if self._alerting:
            (watcher, courier), news = self._alerting, False
            try:
                news = watcher.step()
            finally:
                courier.step(news=news)
        return ALERT_SECONDS

    def _start_alerting(self) -> tuple[Watcher, Courier] | None:
        used = self._consul.kv.lists(
            (ALERT_STATE_KEY, ALERT_TARGETS_KEY, WEBHOOKS_KEY, COLLECTOR_KEY)
        )
        if not any(used.values()):
            self._repairs.clear()
            return None
        from bob.alerts.delivering import Courier
        from bob.alerts.watching import Watcher

        return (
            Watcher(self._consul, self._elector.commit, self._repairs),
            Courier(self._config.cluster, self._consul, lambda: self._elector.leads),
        )

    def _evaluate(self) -> float:
        if alerting := self._alerting:
            deployed = self._settings()
            alerting[0].evaluate_rules(self._database(deployed) if deployed else None)
        return RULE_SECONDS

    def _follow_load(self) -> float:
        if not self._elector.leads:
            self._load = None
            return RULE_SECONDS
        found = self._consul.kv.lists((SERVICES, f"{ROUTINES}updates")).values()
        stored = (entry.json() for entries in found for entry in entries)
        if not any(each.get("bounds") or each.get("by_load") for each in stored):
            report(self._consul, "autoscaling")
            return MINUTE
        if self._load is None:
            from bob.placement.watching import Watcher

            self._load = Watcher(self._consul, lambda: sense(self._networks, self._nomad()))
        self._load.step(self._database(deployed) if (deployed := self._settings()) else None)
        return RULE_SECONDS

    def _show_life(self) -> float:
        if self._consul.leader():
            self._leaderless.renew()
            if self._quorum:
                self._quorum.restored()
        elif self._leaderless.passed():
            from bob.alerts.quorum import QuorumWatch

            config = self._config
            self._quorum = self._quorum or QuorumWatch(config.cluster, config.node, self._consul)
            self._quorum.lost()
        if (alerting := self._alerting) and self._next_heartbeat.passed():
            from bob.alerts import heartbeat

            self._next_heartbeat = Deadline(MINUTE - SECONDS / 2)
            heartbeat.beat(self._consul, alerting[0].succeeded)
        return SECONDS

    def _database(self, deployed: settings.Settings) -> database.Database:
        if self._connected is None or self._connected[0] != deployed:
            self._connected = deployed, database.on_node(deployed)
        return self._connected[1]

    @cached_property
    def _metrics(self) -> ClusterMetrics:
        from bob.monitoring.cluster_metrics import ClusterMetrics

        return ClusterMetrics(self._consul, self._nomad)

    @cached_property
    def _meter(self) -> Meter:
        from bob.metering.meter import Meter

        return Meter(self._consul, self._nomad)
