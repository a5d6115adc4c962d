"""The optional services by the names that `bob deploy` takes, and what each consists of."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass

from bob import releases
from bob.clients.consul import Consul
from bob.errors import UsageError
from bob.keys import K8S_RELEASES, NETWORK_EXTENSIONS_KEY, SERVICES
from bob.operations.record import Request
from bob.services.catalogue import Catalogue
from bob.services.catalogue.model import Service
from bob.services.configuration.store import newest
from bob.storage import record, tiers
from bob.storage.optional import GATEWAY, MDS, NEEDS

LB, FORWARDING, FIREWALL, QOS, VPN = "lb", "port-forwarding", "firewall", "qos", "vpn"
S3, SHARES, ENCRYPTION, K8S = "s3", "shares", "encryption", "k8s"
OCTAVIA, PARAMETER = "octavia", "extensions"


@dataclass(frozen=True)
class Feature:
    """Catalogue `services`, and the alias of a Neutron `extension`, which may need `extras`."""

    title: str
    services: tuple[str, ...]
    extension: str = ""
    extras: bool = False


FEATURES = {
    LB: Feature("load balancers", (OCTAVIA, "barbican")),
    FORWARDING: Feature("port forwarding", ("compute",), "floating-ip-port-forwarding"),
    FIREWALL: Feature("router firewalls", ("compute",), "fwaas_v2", extras=True),
    QOS: Feature("bandwidth limits", ("compute",), "qos"),
    VPN: Feature("VPN", ("netns",), "vpnaas", extras=True),
    S3: Feature("S3", (GATEWAY,)),
    SHARES: Feature("shares", (MDS, "cinder", "netns")),
    ENCRYPTION: Feature("encrypted volumes", ("barbican", "cinder", "compute")),
    K8S: Feature("Kubernetes", (OCTAVIA, "barbican")),
}
PARTS = {OCTAVIA: LB, GATEWAY: S3, MDS: SHARES}
"""The services that exist only for one feature."""


def among(names: Iterable[str], catalogue: Catalogue) -> list[str]:
    """Return the features among these names. An operator's own service takes precedence."""
    return [e for e in dict.fromkeys(names) if e in FEATURES and e not in catalogue.names()]


def expand(names: Iterable[str], features: Collection[str]) -> list[str]:
    """Replace features with their services."""
    return [e for name in names for e in (FEATURES[name].services if name in features else (name,))]


def with_images(services: Sequence[Service], features: Iterable[str]) -> list[Service]:
    """Return the services with the image variants that the features need."""
    extras = any(FEATURES[each].extras for each in features)
    return [each.running(f"/{each.name}-extras@") if extras else each for each in services]


def check(consul: Consul, feature: str, release: str, *, with_cloud: bool) -> None:
    """Raise `UsageError` if this cluster cannot run a feature."""
    if not with_cloud and not consul.kv.get(f"{SERVICES}compute"):
        raise UsageError(f"{feature} needs a cloud", cure="Deploy one: bob deploy cloud")
    if release == releases.UNRECORDED:
        cure = "Upgrade it first: bob upgrade cloud"
        raise UsageError(f"{feature} needs a later OpenStack than this cloud's", cure=cure)
    if feature in (S3, SHARES, ENCRYPTION) and not ((ceph := record.stored(consul)) and ceph.ready):
        raise UsageError(f"{feature} needs Ceph", cure="First: bob deploy ceph")


def preparing(services: Collection[str]) -> list[Request]:
    """Return the operation that creates the pools and users of these services, if they need any."""
    names = sorted(NEEDS.keys() & {*services})
    params = {"prepare": names, "same_disks": True}
    return [Request("deploy-storage", record.NAME, params)] if names else []


def finishing(features: Collection[str]) -> list[Request]:
    """Return the operations that offer these features in Cinder, once their services run."""
    known = {
        SHARES: Request("add-tier", tiers.SHARE, {"kind": tiers.CEPHFS}),
        ENCRYPTION: Request("offer-encryption", ENCRYPTION),
    }
    return [request for name, request in known.items() if name in features]


def switching(consul: Consul, on: Collection[str] = (), off: Collection[str] = ()) -> list[Request]:
    """Return the operations that switch Neutron's extensions.

    Their order ensures that no agent calls a plugin that the server lacks.
    """
    found = []
    for service in ("compute", "neutron") if off else ("neutron", "compute") if on else ():
        old = {*filter(None, newest(consul, service).values.get(PARAMETER, "").split(","))}
        if (new := old.union(each for each in on if FEATURES[each].extension) - {*off}) != old:
            values = {PARAMETER: ",".join(sorted(new))}
            found.append(Request("configure", service, {"values": values}))
    return found


def deployed(consul: Consul) -> set[str]:
    """Return the deployed features."""
    entry = consul.kv.get(NETWORK_EXTENSIONS_KEY)
    found = {*filter(None, entry.value.decode().split(","))} if entry else set()
    known = tiers.read(consul)
    stored = {SHARES: tiers.SHARE in known.tiers, ENCRYPTION: known.encryption}
    stored[K8S] = bool(consul.kv.keys(K8S_RELEASES))
    served = (PARTS[each] for each in (OCTAVIA, GATEWAY) if consul.kv.get(SERVICES + each))
    return found.union(served, filter(stored.get, stored))
