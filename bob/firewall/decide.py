"""Derives the firewall policy from the cluster's current state. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from bob.firewall.policy import TCP, Policy, Ports
from bob.firewall.ports import AGENTS, CEPH, STORAGE, Port, ports_of
from bob.services.catalogue import Catalogue
from bob.services.jobs import is_current
from bob.services.specs import ServiceSpec, parse_spec
from bob.state.view import ClusterView
from inventory.model import Firewall

CONSOLE = Ports(TCP, 6080, 6080, "haproxy")  # Nova's HTTP console, within the VNC port range


def decide(view: ClusterView, own: Catalogue) -> Policy:
    """Return the desired firewall policy, carrying over state from the published one."""
    cluster, catalogue = view.cluster, own.extended(view.catalogue)
    settings, before = cluster.firewall or Firewall(), known(view)
    specs = {n: parse_spec(view.services[n]) for n in catalogue.names() if n in view.services}
    legacy: tuple[str, ...] = ()
    if settings.clients is None:
        legacy = before.legacy if before else _legacy(view, catalogue, specs)
    closed: set[Ports] = set()
    public = {CONSOLE}
    for port, nodes in _ports(view, catalogue, specs, before):
        clients = settings.clients or ("anyone" if port.owner in legacy else "trusted")
        is_open = port.access == "public" or (port.access == "clients" and clients == "anyone")
        entry = Ports(port.protocol, port.first, port.last, port.owner, nodes)
        (public if is_open else closed).add(entry)
    return Policy(
        enabled=settings.enabled,
        nodes={n.name: tuple(sorted(map(str, n.addresses.values()))) for n in cluster.nodes},
        networks=tuple(sorted(str(each.cidr) for each in cluster.networks.values())),
        trusted=tuple(map(str, settings.trusted)),
        closed=tuple(sorted(closed)),
        public=tuple(sorted(public)),
        ssh_port=cluster.ssh.port,
        vm_nics={node.name: node.vm_nic for node in cluster.nodes if node.vm_nic},
        legacy=legacy,
    )


def known(view: ClusterView) -> Policy | None:
    """Return the published policy, or None if it is missing or unreadable."""
    try:
        return Policy.parse(view.firewall) if view.firewall else None
    except ValueError:
        return None


def _legacy(
    view: ClusterView, catalogue: Catalogue, specs: Mapping[str, ServiceSpec]
) -> tuple[str, ...]:
    """List the data stores that predate the firewall, and so may have clients anywhere."""
    old = [
        name
        for name, spec in specs.items()
        if any(port.access == "clients" for port in ports_of(catalogue.service(name)))
        and not is_current(catalogue, name, spec)
    ]
    has_ceph = any(found.get("ready") for found in view.storage.values())
    return (*old, *([CEPH] if has_ceph else ()))


def _ports(
    view: ClusterView, catalogue: Catalogue, specs: Mapping[str, ServiceSpec], before: Policy | None
) -> Iterator[tuple[Port, tuple[str, ...]]]:
    """Yield each port with the nodes that listen on it; an empty tuple means all nodes."""
    yield from ((port, ()) for port in (*AGENTS, *(STORAGE if CEPH in view.storage else ())))
    for name, spec in specs.items():
        for port in ports_of(catalogue.service(name)):
            yield port, spec.nodes if port.owner == name and not port.all_nodes else ()
    # VMs keep running after `bob undeploy compute`.
    if before and "compute" not in specs and any(e.owner == "compute" for e in before.closed):
        yield from ((port, ()) for port in ports_of(catalogue.service("compute")))
