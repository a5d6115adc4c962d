"""The VPNaaS device driver of the L3 agent, which imports this as `bob_ipsec` (ADR 40).

It runs one strongSwan for each active router that has connections, and restarts it when it dies.
"""

from __future__ import annotations

import logging
import time
from typing import Any

from neutron_vpnaas.services.vpn.device_drivers import ipsec
from oslo_concurrency import lockutils

from sidecars.compute.charon import HOME, TUN, Charon, firewall_rules, kernel_has_esp
from sidecars.compute.swanctl import Json

LOG = logging.getLogger(__name__)
TAG = "vpnaas"
RESYNC_SECONDS = 300.0
ACTIVE, DOWN = "ACTIVE", "DOWN"


def exempt_from_nat(router: Any, links: list[Json]) -> None:
    """Replace a router's rules for its connections."""
    tables = router.iptables_manager.ipv4
    for name in ("nat", "mangle"):
        tables[name].clear_rules_by_tag(TAG)
    rules = firewall_rules(links)
    if links and not kernel_has_esp():
        mark = router.address_scope_mangle_rule(TUN, router.get_address_scope_mark_mask())
        rules.append(("mangle", "PREROUTING", mark))
    for table, chain, rule in rules:
        tables[table].add_rule(chain, rule, top=True, tag=TAG)
    router.iptables_manager.apply()


class Driver(ipsec.IPsecDriver):  # type: ignore[misc]  # Neutron is not installed here
    """Reconciles all routers on each change, on failover, and every few seconds.

    The base class provides the RPC endpoints, `routers` and the timer that calls `report_status`.
    """

    def __init__(self, service: Any, host: str) -> None:
        self._services: list[Json] = []
        self._rules: dict[str, object] = {}
        self._reported: dict[str, Json] = {}
        self._resync = 0.0
        HOME.mkdir(mode=0o700, exist_ok=True)
        super().__init__(service, host)

    def create_process(self, *_: object) -> None:
        """Unused: `Charon` takes the place of the base class's processes."""

    def create_router(self, router: Any) -> None:
        # On failover, the agent calls `enable` or `disable` of a router's process.
        self.routers[router.router_id], self.processes[router.router_id] = router, self
        self._rules.pop(router.router_id, None)
        self._resync = 0.0

    @lockutils.synchronized("bob-ipsec")  # type: ignore[untyped-decorator]
    def destroy_router(self, router: str) -> None:
        for each in (self.routers, self.processes, self._rules):
            each.pop(router, None)
        if (HOME / router).exists():
            Charon(router).stop()

    def vpnservice_updated(self, context: Any, **_: object) -> None:
        self._resync = 0.0
        self.enable()

    def sync(self, context: Any, routers: object) -> None:
        """Leave a router's update to the timer, so that a restart asks Neutron once for all."""

    def enable(self) -> None:
        self.report_status(self.context)

    disable = enable

    def report_status(self, context: Any) -> None:
        """Reconcile, and tell Neutron what has changed. A failover does not wait for Neutron."""
        try:
            reports = self._reconcile()
            if self.routers and time.monotonic() >= self._resync:
                self._fetch(context)
                reports = self._reconcile()
            if changed := [each for each in reports if self._reported.get(each["id"]) != each]:
                self.agent_rpc.update_status(context, changed)
            self._reported = {each["id"]: each for each in reports}
        except Exception:  # it would end the timer
            self._resync = 0.0
            LOG.exception("cannot update the IPsec connections")

    @lockutils.synchronized("bob-ipsec-fetch")  # type: ignore[untyped-decorator]
    def _fetch(self, context: Any) -> None:
        self._resync, known = time.monotonic() + RESYNC_SECONDS, list(self.routers)
        self._services = self.agent_rpc.get_vpn_services_on_host(context, self.host)
        self._rules, self._reported = dict.fromkeys(known, ()) | self._rules, {}

    @lockutils.synchronized("bob-ipsec")  # type: ignore[untyped-decorator]
    def _reconcile(self) -> list[Json]:
        """Act on the routers whose connections have been fetched, and return the active ones'."""
        reports: list[Json] = []
        for ident in self.routers.keys() & self._rules.keys():
            router, up = self.routers[ident], set[str]()
            services = [each for each in self._services if each["router_id"] == ident]
            enabled = (each for each in services if each["admin_state_up"])
            links = [e for s in enabled for e in s["ipsec_site_connections"] if e["admin_state_up"]]
            is_active = not router.router["ha"] or router.ha_state == "primary"
            try:
                subnets = tuple((each["local_cidrs"], each["peer_cidrs"]) for each in links)
                if self._rules[ident] != subnets:
                    exempt_from_nat(router, links)
                    self._rules[ident] = subnets
                if links and is_active:
                    up = Charon(ident).reconcile(links)
                elif (HOME / ident).exists():
                    Charon(ident).stop()
            except Exception:  # one project's router must not block the others
                LOG.exception("cannot run IPsec on the router %s", ident)
            reports += (_report(each, up) for each in services if is_active)
        return reports


def _report(service: Json, up: set[str]) -> Json:
    def status(works: object) -> dict[str, object]:
        return {"status": ACTIVE if works else DOWN, "updated_pending_status": True}

    links = {each["id"]: status(each["id"] in up) for each in service["ipsec_site_connections"]}
    runs = status(links and service["admin_state_up"])
    return {"id": service["id"], **runs, "ipsec_site_connections": links}
