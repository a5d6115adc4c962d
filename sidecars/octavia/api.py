"""Octavia's API as a WSGI application, with the provider `bob`.

The driver only validates. Octavia calls it before the commit, so provider.py finds the change in
the database instead.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import pecan
from octavia.api import app
from octavia.api.drivers import driver_factory, utils
from octavia.api.v2.controllers.load_balancer import LoadBalancersController
from octavia.common import exceptions, keystone
from octavia_lib.api.drivers.provider_base import ProviderDriver

from sidecars.netns.records import PROTECTED_KEY, Json
from sidecars.octavia import checks, graphs
from sidecars.octavia.ownership import Ownership
from sidecars.runtime import consul
from sidecars.runtime.settings import secrets_directory, token_in

NAME, NEW_PORT = "bob", "bob.new_port"
# The responses at these paths name related objects by id, unlike statuses and statistics.
SHOW = re.compile(
    r".*/(loadbalancers|listeners|pools|members|healthmonitors|l7policies|rules)/[0-9a-f-]{36}"
)
OWNERSHIP = Ownership()
CONSUL = consul.Consul(consul.AGENT, token_in(secrets_directory() / "token"), "")
_call_provider = utils.call_provider
_create_port = LoadBalancersController._create_vip_port_if_not_exist


@contextmanager
def _refusing() -> Iterator[None]:
    try:
        yield
    except checks.Unsupported as error:
        raise exceptions.ProviderUnsupportedOptionError(prov=NAME, user_msg=str(error)) from None
    except ValueError as error:
        raise exceptions.ValidationException(detail=str(error)) from None


def _plain(value: Any) -> Any:
    return value.decode() if isinstance(value, bytes) else vars(value) or None


def _validate(project: str, *models: Any) -> None:
    plain = json.loads(json.dumps(models, default=_plain))
    checks.check(plain)
    if addresses := checks.addresses(plain):
        hosts = CONSUL.call("GET", f"kv/{PROTECTED_KEY}?raw&stale") or ()
        for each in sorted(OWNERSHIP.foreign(project, addresses, hosts)):
            raise ValueError(
                f"{each} belongs to {'a host' if each in hosts else 'another project'}"
            )


class Driver(ProviderDriver):  # type: ignore[misc]  # Octavia is not installed here
    """Accepts what HAProxy can do. The base class refuses flavors, zones and failover."""

    name = NAME

    def create_vip_port(self, balancer: str, project: str, vip: Json, more: list[Json]) -> None:
        """Check the VIP, and leave its port to Octavia."""
        checks.check(vip | {"additional_vips": more})
        OWNERSHIP.refuse_vip(project, vip)
        raise exceptions.ProviderNotImplementedError(prov=NAME, user_msg="")

    def member_batch_update(self, pool: str, members: list[Any]) -> None:
        if members:
            _validate(members[0].project_id, *members)

    def create(self, new: Any) -> None:
        _validate(new.project_id, new)

    def update(self, old: Any, new: Any) -> None:
        _validate(old.project_id, new)

    def delete(self, *_: object) -> None:
        """Accept every deletion."""

    loadbalancer_create = listener_create = pool_create = member_create = create
    health_monitor_create = l7policy_create = l7rule_create = create
    loadbalancer_update = listener_update = pool_update = member_update = update
    health_monitor_update = l7policy_update = l7rule_update = update
    loadbalancer_delete = listener_delete = pool_delete = member_delete = delete
    health_monitor_delete = l7policy_delete = l7rule_delete = delete


def get_driver(provider: object) -> Driver:
    """Replace Octavia's lookup, which needs an installed package."""
    if provider and provider != NAME:
        raise exceptions.ProviderNotEnabled(prov=provider)
    return Driver()


def call_provider(provider: str, method: Callable[..., Any], *arguments: Any) -> Any:
    """Call the driver so that bad input gets status 400. Octavia's own function makes it 500."""
    if method.__name__ not in vars(Driver):
        return _call_provider(provider, method, *arguments)
    with _refusing():
        return method(*arguments)


def create_port(balancer: Any) -> Any:
    """Create the VIP's port, and note it for `application`."""
    is_new, made = not balancer.vip.port_id, _create_port(balancer)
    if is_new:
        pecan.request.environ[NEW_PORT] = made[0].port_id
    return made


def application(environ: Json, start_response: Callable[..., Any]) -> Any:
    """Serve a request. Octavia would keep the port of a load balancer that it has refused."""

    def respond(status: str, *rest: Any) -> Any:
        if status.startswith(("4", "501")) and NEW_PORT in environ:
            OWNERSHIP.neutron.delete_port(environ.pop(NEW_PORT))
        return start_response(status, *rest)

    shows = environ["REQUEST_METHOD"] == "GET" and SHOW.fullmatch(environ["PATH_INFO"])
    graphs.SHALLOW.set(bool(shows) and not environ.get("QUERY_STRING"))
    return _octavia(environ, respond)


graphs.install()
driver_factory.get_driver, utils.call_provider = get_driver, call_provider
LoadBalancersController._create_vip_port_if_not_exist = staticmethod(create_port)
keystone._NOAUTH_PATHS.append("/octavia/")  # version discovery needs no token
_octavia = app.setup_app(argv=["octavia-api"])
