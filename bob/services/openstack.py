"""How people and programs outside of the cluster log in to its OpenStack."""

from __future__ import annotations

from collections.abc import Mapping

from bob.clients.consul import Consul
from bob.clients.nomad import Variables
from bob.errors import UsageError
from bob.services.catalogue import Catalogue
from bob.services.catalogue.render import default
from bob.services.configuration.store import newest, reveal
from bob.services.jobs import read_spec

KEYSTONE, KEEPALIVED, HAPROXY = "keystone", "keepalived", "haproxy"
# The name leads to whichever host has the load balancer: an address could be that of the lost one.
INSIDE = "http://haproxy.service.consul:8080/keystone/v3"


def environment(catalogue: Catalogue, consul: Consul, variables: Variables) -> dict[str, str]:
    """The variables that OpenStack's programs read, of the user `admin`; one is a password.

    Raises `UsageError` when Keystone was never deployed, `Refused` without the right to its
    secrets.
    """
    keystone = catalogue.service(KEYSTONE)
    values = newest(consul, KEYSTONE).values
    password = reveal(variables, keystone, "admin_password")
    address = public_address(consul)
    scheme = "" if address.startswith("https://") else "http://"
    return {
        "OS_AUTH_URL": f"{scheme}{address}/{KEYSTONE}/v3",
        "OS_IDENTITY_API_VERSION": "3",
        "OS_USERNAME": "admin",
        "OS_PASSWORD": password,
        "OS_PROJECT_NAME": "admin",
        "OS_USER_DOMAIN_ID": "default",
        "OS_PROJECT_DOMAIN_ID": "default",
        "OS_REGION_NAME": values.get("region", default(keystone.parameters["region"])),
        "OS_INTERFACE": "public",
    }


def login_of(found: Mapping[str, str]) -> dict[str, str]:
    """Compute HA's login from the variables of `environment`."""
    return {
        "auth_url": INSIDE,
        "username": found["OS_USERNAME"],
        "password": found["OS_PASSWORD"],
        "project": found["OS_PROJECT_NAME"],
        "user_domain": found["OS_USER_DOMAIN_ID"],
        "project_domain": found["OS_PROJECT_DOMAIN_ID"],
        "region": found["OS_REGION_NAME"],
        "interface": "internal",
        "ca": "",
    }


def public_address(consul: Consul) -> str:
    """Host and port of the entry, as the services themselves say it (jobs/shared/openstack.j2).

    What an operator settled, else the shared address, else an instance of haproxy that passes.
    Raises `UsageError` when there is none.
    """
    if settled := newest(consul, KEYSTONE).values.get("public_address"):
        return settled
    passing = [each for each in consul.catalog.service(HAPROXY) if each.passing]
    if not passing:
        raise UsageError(
            "no haproxy passes its check: nobody reaches OpenStack", cure="See: bob status"
        )
    return f"{shared_address(consul) or passing[0].address}:{passing[0].port}"


def shared_address(consul: Consul) -> str:
    """What keepalived brings to one of the hosts; "" when it is not deployed or has none."""
    address = newest(consul, KEEPALIVED).values.get("address", "")
    return address if address and read_spec(consul, KEEPALIVED) else ""
