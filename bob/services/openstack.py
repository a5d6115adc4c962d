"""OpenStack admin credentials for operators, the robot and compute HA."""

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

# A Consul name always resolves to a live load balancer; a fixed address could be the failed host's.
INSIDE = "https://haproxy.service.consul:8598/keystone/v3"
INSIDE_PLAIN = "http://haproxy.service.consul:8080/keystone/v3"  # used by older releases


def environment(
    catalogue: Catalogue, consul: Consul, variables: Variables, directory: Path | None = None
) -> dict[str, str]:
    """Return the `OS_*` environment variables of the user `admin`, including the password.

    The `OS_CACERT` file is written to the cluster's `directory`. Raises `UsageError` if Keystone
    was never deployed, and `Refused` without access to its secrets.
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
    """Convert the result of `environment` to the content of a clouds.yaml."""
    options = {name.removeprefix("OS_").lower(): value for name, value in found.items()}
    login = ("auth_url", "username", "password", "project_name")
    auth = {name: options.pop(name) for name in (*login, "user_domain_id", "project_domain_id")}
    return {"clouds": {cluster: {"auth": auth, **options}}}


def login_of(consul: Consul, found: Mapping[str, str]) -> dict[str, str]:
    """Convert the result of `environment` to compute HA's login."""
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
    """Return the robot's admin login, in the format of `login_of`."""
    admin = environment(own_catalogue(), context.consul, context.nomad.variables)
    return login_of(context.consul, admin)


def upgrade_ha_login(context: LeaderContext) -> None:
    """Update the URL and CA in compute HA's login, unless the operator set a custom URL."""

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
