"""Issues the certificates declared in `service.yaml` into the service's Nomad variable.

Each purpose has its own CA, so an API's certificate cannot be used to join the database. Only the
load balancer can reload its certificate without a restart, so only that one is short-lived. The
others last as long as their CA, since a VM keeps its certificate while it runs.
"""

from __future__ import annotations

from datetime import UTC, datetime
from ipaddress import AddressValueError, IPv4Address

from bob.clients.consul import Consul, KvEntry
from bob.errors import Temporary
from bob.keys import CA_CERTIFICATES, CA_KEYS
from bob.operations.step import LeaderContext
from bob.provision.ca_bundles import split
from bob.provision.certificates import (
    LEAF_LIFE,
    KeyPair,
    LeafRequest,
    create_authority,
    end_of,
    issue,
    renewal_reason,
)
from bob.services.catalogue import Service
from bob.services.catalogue.render import certificate_item, own
from bob.services.catalogue.security import Certificate
from bob.services.configuration.store import keep_items
from bob.services.tls.endpoint import PUBLIC_CA, public_hosts
from bob.state.cluster_records import ClusterRecords
from inventory import NetworkName


def provide_certificates(context: LeaderContext, service: Service, *, rotate: bool = False) -> None:
    """Issue a service's certificates that are missing, close to expiry, or lack a name.

    With `rotate`, all are replaced.
    """
    if not service.certificates:
        return
    variables, now = context.nomad.variables, datetime.now(UTC)
    found = variables.get(own(service.name))
    issued = {}
    for name, wanted in service.certificates.items():
        item, public = certificate_item(name), wanted.ca == PUBLIC_CA
        ca = ensure_ca(context.consul, context.records, wanted.ca, now)
        request = _request(context, service, wanted)
        known = KeyPair.from_bundle(found.items.get(item, "") if found else "")
        if rotate or renewal_reason(known, ca, request, now):
            life = LEAF_LIFE if public else end_of(split(ca.certificate)[0]) - now
            issued[item] = issue(ca, request, now, life).bundle()
    if issued:
        keep_items(variables, own(service.name), issued)


def ca_name(name: str, cluster: str) -> str:
    """Return a CA's common name.

    The name of `internal` must be the same in all clusters, because its hash is a file name in
    jobs/shared/openstack.j2.
    """
    return f"Bob {cluster} CA"[:64] if name == PUBLIC_CA else f"Bob {name} CA"[:64]


def ensure_ca(consul: Consul, records: ClusterRecords, name: str, now: datetime) -> KeyPair:
    """Return a CA, creating it on first use, and publish its certificate."""

    def kept(entry: KvEntry | None) -> bytes | str:
        if entry:
            return entry.value
        cluster = records.cluster().name if name == PUBLIC_CA else ""
        return create_authority(ca_name(name, cluster), now).bundle()

    def stored() -> KeyPair:
        entry = consul.kv.get(CA_KEYS + name, consistent=True)
        if entry is None:
            raise Temporary(f"{CA_KEYS}{name} was deleted just now")
        return KeyPair.from_bundle(entry.value.decode())

    records.change(CA_KEYS + name, kept)
    # Read within the compare-and-set, so that a concurrent rotation is not overwritten.
    records.change(CA_CERTIFICATES + name, lambda _: stored().certificate)
    return stored()


def _request(context: LeaderContext, service: Service, wanted: Certificate) -> LeafRequest:
    names = [f"{service.name}.service.consul", *wanted.names]
    addresses: list[IPv4Address] = []
    if wanted.addresses:
        addresses += context.records.cluster().addresses(NetworkName.MGMT).values()
    for host in public_hosts(context.consul) if wanted.ca == PUBLIC_CA else ():
        try:
            addresses.append(IPv4Address(host))
        except AddressValueError:
            names.append(host)
    return LeafRequest(tuple(dict.fromkeys(names)), tuple(sorted(set(addresses))))
