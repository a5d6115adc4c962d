"""The leader's loop for WireGuard gateways, and for findings about tunnels and firewalls."""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterator

from bob.clients.consul import Consul
from bob.clients.openstack import Client
from bob.errors import BobError
from bob.operations.reports import report
from bob.project_services import features, firewalls
from bob.project_services.netns.sense import Lasting
from bob.project_services.tenant import Tenant
from bob.project_services.vpn import sites
from bob.project_services.vpn.gateways import Gateways
from bob.state.cluster_records import ClusterRecords
from healthcheck.findings import Finding, Level

CHECK_SECONDS, LASTING_SECONDS = 30.0, 55.0
STALE = Finding(
    Level.WARNING,
    "VPN and firewalls",
    "the robot cannot read them, so it revokes no device",
    "See: journalctl -u bob-agent",
)


def findings(cloud: Tenant, deployed: Collection[str]) -> Iterator[Finding]:
    """Yield the tunnels that are down, and the firewalls that are not applied."""
    for each in cloud.own(sites.CONNECTIONS) if features.VPN in deployed else ():
        if each["admin_state_up"] and each["status"] != "ACTIVE":
            what = f"the tunnel to {each['peer_address']} is down"
            cure = "Compare key and subnets with the peer: bob vpn ls; bob logs"
            yield Finding(Level.WARNING, f"VPN {each['name'][:64]!r}", what, cure, code=each["id"])
    for each in cloud.own(firewalls.GROUPS) if features.FIREWALL in deployed else ():
        if each["status"].startswith(("ERROR", "PENDING")):
            subject, cure = f"firewall {each['id']}", "On a server: systemctl restart bob-vm-router"
            yield Finding(Level.WARNING, subject, "its router has not applied its rules", cure)


class Watcher:
    """Runs both, for the features that are deployed."""

    def __init__(self, consul: Consul, store: ClusterRecords, api: Callable[[], Client]) -> None:
        self._consul, self._connect, self._gateways = consul, api, Gateways(consul, store)
        self._api: Client | None = None
        self._found: list[Finding] = []
        self._lasting, self._due = Lasting[Finding](LASTING_SECONDS), 0.0

    def step(self) -> None:
        """Run what is due. Raises `BobError`."""
        deployed, now, stale = features.deployed(self._consul), time.monotonic(), []
        try:
            self._api = api = self._api or self._connect()
            if features.VPN in deployed:
                self._gateways.sync(api)
            if now >= self._due:
                self._found, self._due = [*findings(Tenant(api, ""), deployed)], now + CHECK_SECONDS
        except BobError:
            self._api, stale = None, [STALE]
            raise
        finally:
            lasting = self._lasting(found := self._found + stale, now)
            report(self._consul, "routers", *(each for each in found if each in lasting))
