"""Maintains each service's Keystone user, roles and endpoints. Idempotent.

Several instances may run concurrently: after a conflict, the retry finds what the other one
created. Keystone allows duplicate services and endpoints; the one with the lowest id is kept.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import openstack

from sidecars.runtime.daemon import Daemon, serve
from sidecars.runtime.log import LOG
from sidecars.runtime.settings import load

SETTINGS = Path("/secrets/kolla/settings.json")
# The type and path of each service that has an endpoint. No path is empty, because the router
# redirects "/glance" to "/glance/", and OpenStack's clients do not follow the redirect.
TYPES = {
    "barbican": ("key-manager", "/"),
    "cinder": ("volumev3", "/v3/%(project_id)s"),
    "glance": ("image", "/"),
    "heat": ("orchestration", "/v1/%(project_id)s"),
    "ironic": ("baremetal", "/"),
    "keystone": ("identity", "/v3"),
    "neutron": ("network", "/"),
    "nova": ("compute", "/v2.1"),
    "octavia": ("load-balancer", "/"),
    "placement": ("placement", "/"),
    "radosgw": ("object-store", "/swift/v1/AUTH_%(project_id)s"),
}
OWN_PORTS = {"radosgw": 7780}
ROLES = ("admin", "service")
VALIDATORS = ("glance", "placement", "radosgw")  # "service" suffices to validate tokens
RETRY_SECONDS, IDLE_SECONDS, WAKE_SECONDS = 2, 3600, 15
REQUEST_SECONDS = 30  # healthcheck restarts a task that is blocked for longer


@dataclass(frozen=True)
class Settings:
    """The task's settings. `internal` and `public` are base URLs; `passwords` is by service."""

    internal: str
    public: str
    region: str
    admin_password: str
    passwords: Mapping[str, str]
    enabled: Mapping[str, bool] = field(default_factory=dict)
    """Whether each optional service is deployed, and so belongs in the catalog."""

    @classmethod
    def parse(cls, body: dict[str, Any]) -> Settings:
        """Build the settings, ignoring any extra keys in an operator's own file."""
        return cls(**{key: body[key] for key in cls.__dataclass_fields__ if key in body})


def connect(settings: Settings) -> Any:
    """Log in to the local Keystone instance as admin."""
    url = f"http://127.0.0.1:{os.environ['NOMAD_PORT_api']}/v3"  # noqa: SIM112 - Nomad's name
    return openstack.connect(
        auth_url=url,
        username="admin",
        password=settings.admin_password,
        project_name="admin",
        user_domain_id="default",
        project_domain_id="default",
        region_name=settings.region,
        identity_endpoint_override=url,
        api_timeout=REQUEST_SECONDS,
    )


def ensure_all(keystone: Any, settings: Settings) -> None:
    """Create or update each service's user, roles and endpoints.

    It writes only what differs, because each write empties the caches of all Keystone workers.
    """
    project = keystone.find_project("service") or keystone.create_project(
        name="service", domain_id="default"
    )
    roles = [keystone.find_role(name) or keystone.create_role(name=name) for name in ROLES]
    assignments = keystone.role_assignments(scope_project_id=project.id)
    assigned = {(each.user["id"], each.role["id"]) for each in assignments if each.user}
    for name, password in settings.passwords.items():
        user = keystone.find_user(name)
        if user is None:
            user = keystone.create_user(name=name, password=password, domain_id="default")
        else:
            # Setting a password revokes the service's tokens, so test the current one first.
            who = {"user": {"id": user.id, "password": password}}
            body = {"auth": {"identity": {"methods": ["password"], "password": who}}}
            if not keystone.post("/auth/tokens", json=body, authenticated=False).ok:
                keystone.update_user(user, password=password)
        for role in roles:
            wanted = role.name != "admin" or name not in VALIDATORS
            present = (user.id, role.id) in assigned
            if present and not wanted:
                keystone.unassign_project_role_from_user(project, user, role)
            elif wanted and not present:
                keystone.assign_project_role_to_user(project, user, role)
    for name in ("keystone", *settings.passwords):
        if name in TYPES:
            ensure_endpoints(keystone, settings, name, *TYPES[name])


def first(found: list[Any], delete: Callable[[Any], object]) -> Any:
    """Keep the item with the lowest id, on which all instances agree, and delete the rest."""
    kept, *others = sorted(found, key=lambda each: each.id)
    for each in others:
        delete(each)
    return kept


def ensure_endpoints(keystone: Any, settings: Settings, name: str, kind: str, path: str) -> None:
    """Create or update the service's catalog entry and its three endpoints."""

    def services() -> list[Any]:
        return [each for each in keystone.services() if each.name == name]

    if not services():
        keystone.create_service(name=name, type=kind)
    service = first(services(), keystone.delete_service)
    if name in settings.enabled and service.is_enabled != settings.enabled[name]:
        keystone.update_service(service, is_enabled=settings.enabled[name])
    region = settings.region
    found = list(keystone.endpoints(service_id=service.id, region_id=region))
    known = {
        interface: first([e for e in found if e.interface == interface], keystone.delete_endpoint)
        for interface in {endpoint.interface for endpoint in found}
    }
    for interface in ("admin", "internal", "public"):
        url = f"{settings.public if interface == 'public' else settings.internal}/{name}{path}"
        if interface == "public" and name in OWN_PORTS:
            url = f"https://{urlsplit(settings.public).hostname}:{OWN_PORTS[name]}{path}"
        if interface not in known:
            keystone.create_endpoint(
                service_id=service.id, interface=interface, url=url, region_id=region
            )
        elif known[interface].url != url:
            keystone.update_endpoint(known[interface], url=url)


class Users(Daemon):
    """Reconciles users and endpoints. Nomad restarts it when a service's secret changes."""

    interruptible = True

    def __init__(self, settings: Settings) -> None:
        super().__init__()
        self._settings = settings

    def cycle(self) -> None:
        try:
            ensure_all(connect(self._settings).identity, self._settings)
        except Exception as error:  # any error may mean that Keystone is still starting
            LOG.warning("retrying in %s s: %s", RETRY_SECONDS, error)
            self.interval = RETRY_SECONDS
        else:
            LOG.info("users and endpoints are up to date: %s", ", ".join(self._settings.passwords))
            self.interval = IDLE_SECONDS

    def pause(self, stop: threading.Event, began: float) -> None:
        """Sleep in short intervals, because healthcheck restarts a task that uses no CPU time."""
        for waited in range(0, int(self.interval), WAKE_SECONDS):
            stop.wait(min(self.interval - waited, WAKE_SECONDS))


if __name__ == "__main__":
    serve(lambda: Users(load(SETTINGS, Settings.parse)))
