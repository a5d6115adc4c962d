"""Gives each Service of the type LoadBalancer one of the cloud's load balancers."""

from __future__ import annotations

from ipaddress import IPv4Network

from sidecars.k8s.balancers import API, Balancers, Wanted
from sidecars.k8s.controller.clients import Failed
from sidecars.k8s.controller.passes import SERVICES, Pass, is_deleted
from sidecars.k8s.records import Orders
from sidecars.netns.records import Json

INTERNAL = "service.beta.kubernetes.io/openstack-internal-load-balancer"


def wanted_for(service: Json, orders: Orders) -> Wanted:
    """Describe a Service's load balancer. Raises `Failed`. Pure."""
    own, spec = service["metadata"], service["spec"]
    if any(each["protocol"] != "TCP" or "nodePort" not in each for each in spec["ports"]):
        raise Failed("a load balancer takes only TCP ports that have a node port")
    if spec.get("loadBalancerIP"):
        raise Failed("loadBalancerIP is not supported; leave it out")
    try:
        ranges = spec.get("loadBalancerSourceRanges", ())
        sources = {str(IPv4Network(each.strip(), strict=False)) for each in ranges}
    except ValueError:
        raise Failed("loadBalancerSourceRanges takes only IPv4 ranges") from None
    return Wanted(
        own["uid"],
        f"k8s-{orders.name}-{own['namespace']}-{own['name']}",
        orders.network.subnet,
        "" if own.get("annotations", {}).get(INTERNAL) == "true" else orders.network.external,
        {each["port"]: each["nodePort"] for each in spec["ports"]},
        [each.address for each in orders.workers if each.address],
        sources,
    )


def reconcile(this: Pass) -> None:
    """Create and update the load balancers, and delete those whose Service is gone."""
    orders = this.orders
    # Octavia is read first, so each load balancer in its list is older than the list of Services.
    balancers = Balancers(this.send, orders.login["project"], orders.id)
    found = this.kube.items(SERVICES, fieldSelector="spec.type=LoadBalancer")
    found = [e for e in found if not (is_deleted(e) or e["spec"].get("loadBalancerClass"))]
    this.again |= not balancers.prune({API, *(each["metadata"]["uid"] for each in found)})
    for each in found:
        with this.on("Service", each):
            made = balancers.ensure(wanted_for(each, orders))
            this.again |= not made.settled
            status = {"ingress": [{"ip": made.public or made.address, "ipMode": "VIP"}]}
            if made.settled and each["status"].get("loadBalancer") != status:
                this.kube.patch(SERVICES, each, {"status": {"loadBalancer": status}}, "status")
