"""A project's quotas of load balancers, firewall rules and IPsec tunnels."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from bob.clients.openstack import BALANCER, NETWORK
from bob.project_services import features
from bob.project_services.tenant import Tenant

QUOTAS = {
    "balancers": (features.LB, BALANCER, "load_balancer"),
    "rules": (features.FIREWALL, NETWORK, "firewall_rule"),
    "tunnels": (features.VPN, NETWORK, "ipsec_site_connection"),
}


def read(tenant: Tenant, deployed: Collection[str]) -> dict[str, int]:
    """Return the limits of the deployed features; -1 means unlimited."""
    return {
        name: tenant.send(service, "GET", f"quotas/{tenant.project}")["quota"][key]
        for name, (feature, service, key) in QUOTAS.items()
        if feature in deployed
    }


def change(tenant: Tenant, limits: Mapping[str, int]) -> None:
    """Set limits, as an admin."""
    for name in limits:
        tenant.require(QUOTAS[name][0])
    for name, limit in limits.items():
        _, service, key = QUOTAS[name]
        tenant.send(service, "PUT", f"quotas/{tenant.project}", {"quota": {key: limit}})
