"""OpenStack admin credentials."""

from __future__ import annotations

from bob.clients.consul import Consul
from bob.clients.nomad import Nomad
from bob.keys import HA_NOVA_LOGIN_KEY, SERVICES
from bob.monitoring import documents
from bob.services import openstack
from bob.services.catalogue import own_catalogue
from bob.services.tls import endpoint


def login(consul: Consul, nomad: Nomad, *, inside: bool) -> dict[str, str]:
    """Return the credentials for a `Client` on a node (`inside`) or on the workstation.

    If Bob has deployed no cloud, return compute HA's credentials for an external OpenStack, or an
    empty dict. `consul` must be allowed to read secrets.
    """
    if consul.kv.get(f"{SERVICES}nova") is None:
        return documents.read(consul, HA_NOVA_LOGIN_KEY)
    admin = openstack.environment(own_catalogue(), consul, nomad.variables)
    found = openstack.login_of(consul, admin)
    if inside:
        return found
    trusted = endpoint.trusted(consul)
    return found | {"auth_url": admin["OS_AUTH_URL"], "ca": trusted, "interface": "public"}
