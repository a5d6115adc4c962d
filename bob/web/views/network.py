"""A project's load balancers, forwarded ports, firewall and VPN."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import TypeVar

from bob.actions.users import NotFound
from bob.census.projects import Project
from bob.errors import UsageError
from bob.identity.roles import MANAGERS
from bob.project_services import features, firewalls, forwarding, quotas
from bob.project_services.balancers import listing
from bob.project_services.tenant import Tenant
from bob.project_services.trace import sense, walk
from bob.project_services.trace.model import Trace
from bob.project_services.vpn import devices, sites
from bob.web.views.paging import Search
from bob.web.visit import AsPerson

T = TypeVar("T")
SECONDS = 20


@dataclass(frozen=True)
class ForwardRow:
    """A forwarded port, with the id and name of its VM."""

    forward: forwarding.Forward
    vm: str
    name: str


@dataclass(frozen=True)
class DeviceRow:
    """A WireGuard device, with its user's name."""

    device: devices.Device
    user: str


@dataclass(frozen=True)
class NetworkPage:
    """Each part is null while it is unknown, or if its service is not `deployed`."""

    project: Project
    deployed: list[str] | None
    quota: dict[str, int] | None
    balancers: list[listing.LoadBalancer] | None
    forwards: list[ForwardRow] | None
    rules: list[firewalls.Rule] | None
    sites: list[sites.Site] | None
    devices: list[DeviceRow] | None
    trace: Trace | None


def _forwards(tenant: Tenant) -> list[ForwardRow]:
    if not (found := forwarding.of(tenant.own("floatingips"))):
        return []
    vms, names = (
        {e["id"]: e["device_id"] for e in tenant.ports},
        {e["id"]: e["name"] for e in tenant.vms},
    )
    return [ForwardRow(e, vm := vms.get(e.port, ""), names.get(vm, "")) for e in found]


def network(
    visit: AsPerson, project: str, source: Search = "", target: Search = "", port: Search = ""
) -> NetworkPage:
    """A project's network services. With `source` and `target`, also a trace between them."""
    state, user = visit.state, visit.user
    if not user.sees(project) or (found := visit.need(state.projects).get(project)) is None:
        raise NotFound("there is no such project")
    visit.read_only, deployed = not user.works_in(project), visit.read(state.features)

    def part(what: str, wanted: object, read: Callable[[Tenant], T], *key: str) -> T | None:
        if not wanted:
            return None
        return visit.read(
            visit.source(
                what, (project, *key), lambda: read(Tenant(state.cloud().api, project)), SECONDS
            )
        )

    def trace(tenant: Tenant) -> Trace:
        try:
            return sense.trace(tenant, source, target, walk.parse_port(port or "ping"))
        except UsageError as error:
            return Trace(None, f"{error.message}. {error.cure}", [])

    on = deployed or []
    known = part("Devices", features.VPN in on, lambda tenant: devices.listed(tenant.api, project))
    roster = visit.read(state.roster) if known else None
    names = {each.id: each.name for each in roster.users} if roster else {}
    shown = (e for e in known or () if e.user == user.id or user.reads_all or user.has(MANAGERS))
    return NetworkPage(
        found,
        deployed,
        part("Network quota", on, lambda tenant: quotas.read(tenant, on), *on),
        part("Load balancers", features.LB in on, listing.listed),
        part("Forwarded ports", features.FORWARDING in on, _forwards),
        part("Firewall", features.FIREWALL in on, firewalls.listed),
        part("VPN", features.VPN in on, sites.listed),
        None if known is None else [DeviceRow(each, names.get(each.user, "")) for each in shown],
        part("Trace", source and target, trace, source, target, port),
    )
