"""The deployed monitoring service: its parameters, credentials and addresses."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from bob.clients.consul import Consul
from bob.clients.nomad import Nomad
from bob.errors import BobError, Temporary
from bob.keys import CATALOGUE, MONITORING_SERVICE, SERVICES
from bob.services.catalogue import own_catalogue
from bob.services.catalogue.render import certificate_item, default, own
from bob.services.configuration.store import newest, newest_number
from bob.services.tls.endpoint import INTERNAL_CA, ca_certificate
from sidecars.runtime.influx import READER, STORE_NAME, Endpoint

SERVICE = MONITORING_SERVICE
STORE_PORT = 8586
BALANCER, BALANCER_PORT = "haproxy.service.consul", 8598
PREFIX = f"/{SERVICE}"
CERTIFICATE = certificate_item("store")
CHECK_SECONDS, RELOAD_SECONDS = 5.0, 300.0


@dataclass(frozen=True)
class Settings:
    """The monitoring settings. `ca` is the internal CA's certificate; `store_size` is in bytes."""

    ca: str = field(repr=False)
    secrets: Mapping[str, str] = field(repr=False)
    raw_days: int
    hourly_days: int
    store_size: int

    def password(self, user: str) -> str:
        """Return the password of one of Bob's built-in users."""
        return self.secrets[f"{user}_password"]

    def store(self, address: str) -> Endpoint:
        """Return the read-only endpoint of the store at `address`."""
        return Endpoint(address, STORE_NAME, self.ca, READER, self.password(READER))

    def relay(self, address: str) -> Endpoint:
        """Return the endpoint for reading the backlog of the relay at `address`."""
        name = f"{SERVICE}.service.consul"
        return Endpoint(address, name, self.ca, READER, self.password(READER))

    def balancer(self, user: str) -> Endpoint:
        """Return the load balancer's internal endpoint, with this user's credentials."""
        address = f"{BALANCER}:{BALANCER_PORT}"
        return Endpoint(address, BALANCER, self.ca, user, self.password(user), PREFIX)


def is_replaced(consul: Consul) -> bool:
    """Whether the operator's catalogue has its own service of this name."""
    return bool(consul.kv.keys(f"{CATALOGUE}{SERVICE}/"))


def is_deployed(consul: Consul) -> bool:
    """Whether Bob's built-in monitoring service is deployed."""
    return consul.kv.get(SERVICES + SERVICE) is not None and not is_replaced(consul)


def load(consul: Consul, nomad: Nomad) -> Settings:
    """Load the settings. Raises `Temporary` until the deployment has generated credentials."""
    variable = nomad.variables.get(own(SERVICE))
    if variable is None or CERTIFICATE not in variable.items:
        raise Temporary("monitoring has no credentials yet", cure="bob deploy monitoring")
    parameters = own_catalogue().service(SERVICE).settings
    values = {name: default(each) for name, each in parameters.items()}
    values |= newest(consul, SERVICE).values
    return Settings(
        ca_certificate(consul, INTERNAL_CA),
        dict(variable.items),
        int(values["raw_days"]),
        int(values["hourly_days"]),
        int(values["store_size"]) * 2**20,
    )


class Cached:
    """A thread-safe cache of the settings, reloaded when the service's record changes."""

    def __init__(self, consul: Consul, nomad: Callable[[], Nomad]) -> None:
        self._consul = consul
        self._nomad = nomad
        self._lock = threading.Lock()
        self._settings: Settings | None = None
        self._version: object = None
        self._checked = self._loaded = float("-inf")

    def __call__(self) -> Settings | None:
        """Return the settings, or None if not deployed. Raises `BobError` if that is unknown."""
        with self._lock:
            now = time.monotonic()
            if now - self._checked >= CHECK_SECONDS:
                version = self._current_version()
                if version != self._version or now - self._loaded >= RELOAD_SECONDS:
                    self._reload(version, now)
                self._checked = now
            return self._settings

    def _reload(self, version: object, now: float) -> None:
        try:
            deployed = is_deployed(self._consul)
            self._settings = load(self._consul, self._nomad()) if deployed else None
            self._version, self._loaded = version, now
        except BobError:
            if self._settings is None:  # cached settings outlast a Nomad outage
                raise

    def _current_version(self) -> object:
        spec = self._consul.kv.get(SERVICES + SERVICE)
        return spec and (spec.modify_index, newest_number(self._consul, SERVICE))
