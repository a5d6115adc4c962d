"""How people and programs outside of the cluster log in to its OpenStack."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING

from bob.clients.consul import Consul, KvEntry
from bob.clients.nomad import Variables
from bob.keys import HA_NOVA_LOGIN_KEY
from bob.services.catalogue import Catalogue, own_catalogue
from bob.services.catalogue.render import default
from bob.services.configuration.store import newest, reveal
from bob.services.tls.endpoint import (
    INTERNAL_CA,
    KEYSTONE,
    ca_certificate,
    ca_file,
    listeners,
    public_url,
)

if TYPE_CHECKING:
    from bob.operations.step import LeaderContext

# The name leads to whichever host has the load balancer: an address could be that of the lost one.
INSIDE = "https://haproxy.service.consul:8598/keystone/v3"
INSIDE_PLAIN = "http://haproxy.service.consul:8080/keystone/v3"  # of older releases


def environment(
    catalogue: Catalogue, consul: Consul, variables: Variables, directory: Path | None = None
) -> dict[str, str]:
    """The variables that OpenStack's programs read, of the user `admin`; one is a password.

    The file of `OS_CACERT` is written to the cluster's `directory`. Raises `UsageError` when
    Keystone was never deployed, `Refused` without the right to its secrets.
    """
    keystone = catalogue.service(KEYSTONE)
    values = newest(consul, KEYSTONE).values
    password = reveal(variables, keystone, "admin_password")
    trust = ca_file(consul, directory) if directory else None
    return {
        "OS_AUTH_URL": f"{public_url(consul)}/{KEYSTONE}/v3",
        **({"OS_CACERT": str(trust)} if trust else {}),
        "OS_IDENTITY_API_VERSION": "3",
        "OS_USERNAME": "admin",
        "OS_PASSWORD": password,
        "OS_PROJECT_NAME": "admin",
        "OS_USER_DOMAIN_ID": "default",
        "OS_PROJECT_DOMAIN_ID": "default",
        "OS_REGION_NAME": values.get("region", default(keystone.parameters["region"])),
        "OS_INTERFACE": "public",
    }


def clouds_yaml(cluster: str, found: Mapping[str, str]) -> dict[str, object]:
    """The variables of `environment` as the content of a clouds.yaml."""
    options = {name.removeprefix("OS_").lower(): value for name, value in found.items()}
    login = ("auth_url", "username", "password", "project_name")
    auth = {name: options.pop(name) for name in (*login, "user_domain_id", "project_domain_id")}
    return {"clouds": {cluster: {"auth": auth, **options}}}


def login_of(consul: Consul, found: Mapping[str, str]) -> dict[str, str]:
    """Compute HA's login from the variables of `environment`."""
    return {
        **_inside(consul),
        "username": found["OS_USERNAME"],
        "password": found["OS_PASSWORD"],
        "project": found["OS_PROJECT_NAME"],
        "user_domain": found["OS_USER_DOMAIN_ID"],
        "project_domain": found["OS_PROJECT_DOMAIN_ID"],
        "region": found["OS_REGION_NAME"],
        "interface": "internal",
    }


def admin_login(context: LeaderContext) -> dict[str, str]:
    """The same for the robot."""
    admin = environment(own_catalogue(), context.consul, context.nomad.variables)
    return login_of(context.consul, admin)


def upgrade_ha_login(context: LeaderContext) -> None:
    """Give compute HA's login the current URL and CA. One with an operator's own URL stays."""

    def upgraded(entry: KvEntry | None) -> bytes | str | None:
        if entry is None or entry.json().get("auth_url") not in (INSIDE, INSIDE_PLAIN):
            return entry.value if entry else None
        login = entry.json() | _inside(context.consul)
        return entry.value if login == entry.json() else json.dumps(login, indent=2)

    context.records.change(HA_NOVA_LOGIN_KEY, upgraded)


def _inside(consul: Consul) -> dict[str, str]:
    if listeners(consul).https_port is None:
        return {"auth_url": INSIDE_PLAIN, "ca": ""}
    return {"auth_url": INSIDE, "ca": ca_certificate(consul, INTERNAL_CA)}
