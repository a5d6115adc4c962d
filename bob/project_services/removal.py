"""What keeps a feature from being undeployed, and the removal of a project's use of all."""

from __future__ import annotations

from collections.abc import Collection

from bob.clients.openstack import BALANCER, IDENTITY
from bob.errors import Temporary, UsageError
from bob.project_services import features, firewalls, forwarding
from bob.project_services.balancers.changes import Balancer
from bob.project_services.shares import shares
from bob.project_services.tenant import Tenant
from bob.project_services.vpn import devices, sites


def uses(cloud: Tenant, feature: str) -> int:
    """Count what would stop working without a feature, or be left unprotected."""
    if not cloud.offers(feature):
        return 0
    if feature == features.LB:
        return len(cloud.own("loadbalancers"))
    if feature == features.SHARES:
        return len(shares.volumes(cloud))
    if feature == features.FORWARDING:
        return len(forwarding.of(cloud.own("floatingips")))
    if feature == features.FIREWALL:
        return sum(bool(each["ports"]) for each in cloud.own(firewalls.GROUPS))
    if feature == features.QOS:
        return sum(
            bool(e["qos_policy_id"]) for path in ("ports", "networks") for e in cloud.own(path)
        )
    return len(cloud.own(sites.SERVICES)) + len(cloud.own("ports", device_owner=devices.GATEWAY))


def purge(tenant: Tenant, deployed: Collection[str]) -> None:
    """Delete what would keep a project's routers and networks in use. Raises `Temporary`."""
    paths: list[str] = []
    try:
        if features.LB in deployed:
            for each in tenant.own("loadbalancers"):
                Balancer(tenant, each).remove()
            tenant.send(BALANCER, "DELETE", f"quotas/{tenant.project}")
        for each in shares.volumes(tenant) if features.SHARES in deployed else ():
            if each[shares.OWNER] == tenant.project:
                shares.release(tenant, each["id"])
        if features.VPN in deployed:
            for device in devices.listed(tenant.api, tenant.project):
                tenant.api.delete(IDENTITY, f"/credentials/{device.id}")
            paths += sites.CONNECTIONS, sites.SERVICES, sites.ENDPOINTS, sites.IKE, sites.ESP
        if features.FIREWALL in deployed:
            paths += firewalls.GROUPS, firewalls.POLICIES, firewalls.RULES
        for path in paths:
            # With a filter, FWaaS would create the project's default group again.
            for each in (e for e in tenant.visible(path) if e["project_id"] == tenant.project):
                if each.get("ports") and each["status"] == "ACTIVE":
                    tenant.update(path, each["id"], ports=[])
                tenant.delete(path, each["id"])
    except UsageError as error:  # a router is still applying a change
        raise Temporary(error.message) from error
