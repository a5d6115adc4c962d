"""Keeps a user, the roles and the endpoints of each service. All of it may run any number of times.

Several instances may do it at once: what another one has just made is found at the next attempt. Of
services and endpoints, whose names may be there twice, the first one stays.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import openstack

from sidecars.runtime.daemon import Daemon, serve
from sidecars.runtime.log import LOG
from sidecars.runtime.settings import load

SETTINGS = Path("/secrets/kolla/settings.json")
# Type and path of each service; those that are not here have no endpoint. None is empty: the router
# sends who asks for "/glance" to "/glance/", and OpenStack's clients do not follow there.
TYPES = {
    "barbican": ("key-manager", "/"),
    "cinder": ("volumev3", "/v3/%(project_id)s"),
    "glance": ("image", "/"),
    "heat": ("orchestration", "/v1/%(project_id)s"),
    "ironic": ("baremetal", "/"),
    "keystone": ("identity", "/v3"),
    "neutron": ("network", "/"),
    "nova": ("compute", "/v2.1"),
    "placement": ("placement", "/"),
}
ROLES = ("admin", "service")
VALIDATORS = ("glance", "placement")  # they only ask whether tokens are valid, as "service" may
RETRY_SECONDS, IDLE_SECONDS, WAKE_SECONDS = 2, 3600, 15
REQUEST_SECONDS = 30  # healthcheck restarts a task that is blocked for longer


@dataclass(frozen=True)
class Settings:
    """`internal` and `public` are base URLs; `passwords` are those of the services, by name."""

    internal: str
    public: str
    region: str
    admin_password: str
    passwords: Mapping[str, str]

    @classmethod
    def parse(cls, body: dict[str, Any]) -> Settings:
        """An operator's own file may have more keys."""
        return cls(**{key: body[key] for key in cls.__dataclass_fields__})


def connect(settings: Settings) -> Any:
    """Log in to the instance beside this program."""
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
            # A new password ends all tokens of the service, so an old one that is right stays.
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
    """The one that all instances keep; the others are deleted."""
    kept, *others = sorted(found, key=lambda each: each.id)
    for each in others:
        delete(each)
    return kept


def ensure_endpoints(keystone: Any, settings: Settings, name: str, kind: str, path: str) -> None:
    """Where users reach the service, and where the services among themselves do."""

    def services() -> list[Any]:
        return [each for each in keystone.services() if each.name == name]

    if not services():
        keystone.create_service(name=name, type=kind)
    service = first(services(), keystone.delete_service)
    region = settings.region
    found = list(keystone.endpoints(service_id=service.id, region_id=region))
    known = {
        interface: first([e for e in found if e.interface == interface], keystone.delete_endpoint)
        for interface in {endpoint.interface for endpoint in found}
    }
    for interface in ("admin", "internal", "public"):
        url = f"{settings.public if interface == 'public' else settings.internal}/{name}{path}"
        if interface not in known:
            keystone.create_endpoint(
                service_id=service.id, interface=interface, url=url, region_id=region
            )
        elif known[interface].url != url:
            keystone.update_endpoint(known[interface], url=url)


class Users(Daemon):
    """Nomad restarts it when a service's secret changes."""

    interruptible = True

    def __init__(self, settings: Settings) -> None:
        super().__init__()
        self._settings = settings

    def cycle(self) -> None:
        try:
            ensure_all(connect(self._settings).identity, self._settings)
        except Exception as error:  # whatever it is: Keystone may still be starting
            LOG.warning("retrying in %s s: %s", RETRY_SECONDS, error)
            self.interval = RETRY_SECONDS
        else:
            LOG.info("users and endpoints are up to date: %s", ", ".join(self._settings.passwords))
            self.interval = IDLE_SECONDS

    def pause(self, stop: threading.Event, began: float) -> None:
        """Wake up now and then: healthcheck restarts this task if it uses no CPU time at all."""
        for waited in range(0, int(self.interval), WAKE_SECONDS):
            stop.wait(min(self.interval - waited, WAKE_SECONDS))


if __name__ == "__main__":
    serve(lambda: Users(load(SETTINGS, Settings.parse)))
