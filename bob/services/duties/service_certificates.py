"""Reissues service certificates before expiry, and when nodes, VIP or public name change.

Each service records a digest of the inputs last checked, which makes polling cheap.
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from functools import partial

from bob.operations.duty import Action, Do, Memory
from bob.operations.step import LeaderContext
from bob.services.catalogue import Catalogue, Service, own_catalogue
from bob.services.jobs import DIGEST_LENGTH
from bob.services.openstack import upgrade_ha_login
from bob.services.specs import change_spec, parse_spec
from bob.services.tls.endpoint import KEEPALIVED, KEYSTONE
from bob.services.tls.issuing import provide_certificates
from bob.state.view import ClusterView
from inventory import NetworkName

INTERVAL = 3.0
CHECK_SECONDS = 7 * 86400.0  # certificates are renewed 30 days before they expire


def basis(view: ClusterView) -> str:
    """Return a digest of everything that certificates depend on, plus the current week."""
    addresses = sorted(view.cluster.addresses(NetworkName.MGMT).values())
    names = [view.generations.get(name) for name in (KEEPALIVED, KEYSTONE)]
    text = repr((addresses, names, view.routines.get("ca"), view.now // CHECK_SECONDS))
    return hashlib.sha256(text.encode()).hexdigest()[:DIGEST_LENGTH]


def check(context: LeaderContext, service: Service, digest: str, *, tls: bool) -> None:
    """Issue a service's certificates as needed, and record `digest` as checked."""
    provide_certificates(context, service)
    if service.name == KEYSTONE and tls:
        upgrade_ha_login(context)
    noted = {"certificates_for": digest}
    change_spec(context.records, service.name, lambda spec: spec.model_copy(update=noted))


class ServiceCertificates:
    """Checks the certificates of each service whose recorded digest is out of date."""

    name = "service-certificates"
    interval = INTERVAL

    def __init__(self, catalogue: Catalogue) -> None:
        self._catalogue = catalogue

    def decide(self, view: ClusterView, now: float, memory: Memory) -> Sequence[Action]:
        catalogue, digest = self._catalogue.extended(view.catalogue), basis(view)
        actions = []
        for name in sorted(view.services.keys() & {*catalogue.names()}):
            service = catalogue.service(name)
            if not service.certificates or f"service/{name}" in view.held:
                continue
            spec = parse_spec(view.services[name])
            if spec.certificates_for != digest:
                act = partial(check, service=service, digest=digest, tls=spec.tls)
                actions.append(Do(f"{name}: check its certificates", act))
        return actions


DUTY = ServiceCertificates(own_catalogue())
