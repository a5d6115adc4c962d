"""Finds the console's URLs from the workstation."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from bob.actions.users import Role, User
from bob.clients import routes
from bob.clients.consul import Consul
from bob.errors import BobError
from bob.operations.record import requester
from bob.provision.agents import WEB_PORT
from bob.services.tls import endpoint
from bob.state.operator_context import Context
from bob.web.sessions import SESSION_SECONDS, WALL_SECONDS, Session
from inventory import NetworkName

SECONDS = 2.0


def url(host: str) -> str:
    """Return the console's URL on a host."""
    return f"https://{host}:{WEB_PORT}"


def server_hosts(context: Context) -> list[str]:
    """Return the servers' mgmt addresses."""
    return [str(node.addresses[NetworkName.MGMT]) for node in context.servers]


def operator_session(*, wall: bool) -> Session:
    """Create an admin or wall display session for this workstation's user."""
    user = User(requester(), Role.WALL if wall else Role.ADMIN)
    return Session.new(user, WALL_SECONDS if wall else SESSION_SECONDS)


def find(context: Context) -> dict[str, bool]:
    """Map each console URL to whether it accepts connections; VIP first, if Consul knows it."""
    hosts, urls = server_hosts(context), [context.consul_url(node) for node in context.servers]
    consul = Consul.any(urls, context.tokens().operator, context.consul_ca_file, 2 * SECONDS)
    with suppress(BobError):
        endpoint.ca_file(consul, context.folder)
        hosts[:0] = endpoint.public_hosts(consul) if endpoint.shared_address(consul) else ()
    with ThreadPoolExecutor(len(hosts)) as pool:
        return dict(zip(map(url, hosts), pool.map(_accepts, hosts), strict=True))


def _accepts(host: str) -> bool:
    """Whether the console's port accepts a connection, which also socket-activates it."""
    try:
        routes.connect(host, WEB_PORT, SECONDS).close()
    except (OSError, BobError):
        return False
    return True
