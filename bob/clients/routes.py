"""TCP connections from the workstation to a cluster: direct, or through the cluster's SSH proxy.

A command works on one cluster, so the proxy is a setting of the process. Daemons never set one.
"""

from __future__ import annotations

import socket
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import cache
from typing import TYPE_CHECKING, Any

from bob.errors import Permanent

if TYPE_CHECKING:
    from bob.clients.ssh_config import Proxy

LOCAL = ("127.0.0.1", "localhost")
PROHIBITED = 1  # RFC 4254: SSH_OPEN_ADMINISTRATIVELY_PROHIBITED
CHUNK = 256 * 1024

_finder: list[Callable[[], Proxy]] = []


def use(find: Callable[[], Proxy]) -> None:
    """Connect through this proxy from now on. `find` is called at the first connection."""
    _finder[:] = [cache(find)]


def proxy() -> Proxy | None:
    """Return the proxy in use, or None."""
    return (_finder[0]() or None) if _finder else None


def connect(host: str, port: int, seconds: float | None) -> socket.socket:
    """Like `socket.create_connection`. Raises `OSError`, or `BobError` for a jump host."""
    through = proxy()
    if through is None or host in LOCAL:
        name: Any = host.encode() if host.isascii() else host  # a str would load the IDNA tables
        made = socket.create_connection((name, port), seconds)
        made.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return made
    if through.jump:
        made = _forwarded(through, host, port, seconds)
    else:
        from bob.clients.proxy_command import ProxyCommand

        made = ProxyCommand(through, host, port).socket
    made.settimeout(seconds)
    return made


def _forwarded(through: Proxy, host: str, port: int, seconds: float | None) -> socket.socket:
    """Open a jump host channel and wrap it in a socket pair, since TLS needs a file descriptor."""
    import paramiko

    from bob.clients.ssh_login import gateway

    transport = gateway(through).transport
    try:
        channel = transport.open_channel("direct-tcpip", (host, port), ("", 0), timeout=seconds)
    except paramiko.ChannelException as error:
        if error.code == PROHIBITED:
            raise Permanent(
                f"the jump host {through.jump} does not forward connections to {host}:{port}",
                cure="Allow it in its sshd_config: AllowTcpForwarding and PermitOpen.",
            ) from error
        raise ConnectionRefusedError(f"{error.text} (from {through.jump})") from error
    except (paramiko.SSHException, EOFError) as error:
        raise TimeoutError(f"no connection through {through.jump}: {error}") from error
    ours, theirs = socket.socketpair()
    for ends in ((channel, theirs), (theirs, channel)):
        threading.Thread(target=_copy, args=ends, daemon=True).start()
    return ours


def _copy(source: Any, target: Any) -> None:
    with suppress(OSError, EOFError):
        while data := source.recv(CHUNK):
            target.sendall(data)
    with suppress(OSError, EOFError):
        target.shutdown(socket.SHUT_RDWR)  # wakes the thread copying in the other direction
        source.close()


def follow(session: Any) -> None:
    """Send the requests of a `requests.Session` through the proxy, if there is one."""
    if proxy() is None:
        return
    session.trust_env = False
    for adapter in session.adapters.values():
        follow_pools(adapter.poolmanager)


def follow_pools(manager: Any) -> None:
    """Send the requests of a `urllib3.PoolManager` through the proxy, if there is one."""
    if proxy() is not None:
        pools = manager.pool_classes_by_scheme
        manager.pool_classes_by_scheme = {scheme: _proxied(pool) for scheme, pool in pools.items()}


def _proxied(pool: Any) -> type:
    """Return a proxied subclass of `pool`. Overrides `_new_conn`, like urllib3's SOCKS support."""

    def open_socket(self: Any) -> socket.socket:
        seconds = self.timeout if isinstance(self.timeout, int | float) else None
        return connect(self.host, self.port, seconds)

    connection = type("ProxiedConnection", (pool.ConnectionCls,), {"_new_conn": open_socket})
    return type(pool.__name__, (pool,), {"ConnectionCls": connection})
