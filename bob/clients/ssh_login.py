"""Opens fabric connections: directly, through jump hosts, or through a proxy command."""

from __future__ import annotations

import getpass
import io
import logging
import re
import shlex
import socket
import threading
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any

import fabric
import paramiko

from bob import logs
from bob.clients import ssh_errors, ssh_keys
from bob.clients.proxy_command import ProxyCommand
from bob.clients.ssh_config import ClientConfig, Proxy, client_config, effective_proxy
from bob.clients.ssh_errors import CHECK_HOST, KeyRefused, NoGreeting
from bob.clients.ssh_keys import Obstacle, Offer, Ring
from bob.clients.ssh_target import Login, PinPolicy, known_as, pin
from bob.errors import BobError, Permanent, Temporary
from bob.waiting import sleep

SSH_PORT = 22
KEEPALIVE = 5
# A host that loses power never closes the connection. The kernel drops it once a keepalive has gone
# unacknowledged for this long; the default is 15 minutes.
SILENCE_MS = 15_000
# With paramiko's defaults a 40 MB file takes three times as long.
WINDOW_BYTES = 64 * 1024 * 1024
PACKET_BYTES = 512 * 1024
GREETINGS = 3  # connection attempts; MaxStartups drops logins at random under load
GREETING_PAUSE = 0.7
JUMP_SECONDS = 8.0
MAX_HOPS = 8
HOP = re.compile(
    r"(?:ssh://)?(?:(?P<user>.+)@)?(?:\[(?P<ip>.+)]|(?P<name>[^:]+))(?::(?P<port>\d+))?"
)

# Without a handler, paramiko prints a traceback for each unreachable host.
logging.getLogger("paramiko").addHandler(logging.NullHandler())


def log_in(login: Login, timeout: float) -> tuple[Any, Login]:
    """Connect to a host; return the fabric connection and the login that worked.

    If the inventory's user or port fails, those from ~/.ssh/config are tried.
    """
    if login.identity:
        key = paramiko.Ed25519Key.from_private_key(io.StringIO(login.identity))
        return _open(login, timeout, Ring([Offer("of the cluster", key)])), login
    config = partial(client_config, login.address)
    given = replace(login.proxy, user=login.user, key=login.key)
    login = replace(login, proxy=effective_proxy(given, login.address))
    keys = ssh_keys.ring(login.key, config)
    try:
        return _open(login, timeout, keys), login
    except (KeyRefused, Temporary):
        port = login.port if config().port == SSH_PORT else config().port
        other = replace(login, user=config().user or login.user, port=port)
        if other != login:
            try:
                return _open(other, timeout, keys), other
            except BobError as second:
                logs.get().info("login from ~/.ssh/config", host=login.name, error=str(second))
        raise


_gateways: dict[Proxy, Any] = {}
_jumping = threading.RLock()


def gateway(proxy: Proxy, hops: int = 0) -> Any:
    """Return the connection to the last jump host. Shared, because bastions limit logins."""
    with _jumping:
        if proxy not in _gateways or not _gateways[proxy].is_connected:
            login, config = _jump_host(proxy)
            if hops >= MAX_HOPS:
                raise Permanent(f"{proxy} loops", cure="Correct ProxyJump in ~/.ssh/config.")
            if login.proxy.jump:
                gateway(login.proxy, hops + 1)
            ssh_keys.unlock(None, config)
            try:
                _gateways[proxy] = _open(login, JUMP_SECONDS, ssh_keys.ring(None, config))
            except BobError as error:
                # Use a base class, or the caller would attribute the error to the target host.
                kind = Temporary if isinstance(error, Temporary) else Permanent
                cure = f"Make this work first: ssh {shlex.quote(login.name)} true"
                raise kind(f"jump host {error}", cure=cure) from error
        return _gateways[proxy]


def _jump_host(proxy: Proxy) -> tuple[Login, Callable[[], ClientConfig]]:
    before, _, last = proxy.jump.rpartition(",")
    hop = HOP.fullmatch(last)
    if hop is None:
        raise Permanent(f"invalid {proxy}", cure="Write it as [user@]host[:port].")
    name = hop["ip"] or hop["name"]
    config = client_config(name)
    if proxy.key:
        config = replace(config, keys=(*config.named, proxy.key, *config.keys))
    user = hop["user"] or config.user or getpass.getuser()
    way = replace(Proxy(before) or config.proxy, user=user, key=proxy.key)
    login = Login(
        name,
        config.address,
        user,
        int(hop["port"] or config.port),
        pins=config.known_hosts,
        strict=config.strict,
        proxy=way,
    )
    return login, lambda: config


def _open(login: Login, timeout: float, keys: Ring) -> Any:
    greetings = 1
    while True:
        try:
            return _connect(login, timeout, keys)
        except _CannotSign:  # the connection is closed; retry without that key
            continue
        except NoGreeting:
            if greetings == GREETINGS:
                raise
            greetings += 1
            sleep(GREETING_PAUSE)


def _connect(login: Login, timeout: float, keys: Ring) -> Any:
    options: dict[str, Any] = {
        "banner_timeout": timeout,
        "auth_timeout": timeout,
        "channel_timeout": timeout,
        "auth_strategy": _Strategy(login, keys),
        "transport_factory": _fast_transport,
    }
    proxy, command = login.proxy, None
    jump = gateway(proxy) if proxy.jump else False
    if proxy and not proxy.jump:
        command = ProxyCommand(proxy, login.address, login.port)
        options["sock"] = command.socket
    connection = fabric.Connection(
        login.address,
        user=login.user,
        port=login.port,
        gateway=jump,
        config=fabric.Config(overrides={"load_ssh_configs": False}),
        connect_timeout=int(max(timeout, 1)),
        connect_kwargs=options,
    )
    pin(connection.client.get_host_keys(), login)
    connection.client.set_missing_host_key_policy(PinPolicy(login))
    try:
        connection.open()
    except (BobError, _CannotSign, OSError, EOFError, paramiko.SSHException) as error:
        transport = connection.client.get_transport()
        connection.client.close()
        if isinstance(error, BobError | _CannotSign):
            raise
        # paramiko times the banner and the handshake in two threads, and either may expire first.
        silent = transport is not None and not transport.remote_version
        cause = (
            TimeoutError() if silent and ssh_errors.HANDSHAKE_UNFINISHED in str(error) else error
        )
        raise _explained(login, cause, command.complaint() if command else "") from error
    connection.transport.set_keepalive(KEEPALIVE)
    return connection


def _explained(login: Login, error: Exception, complaint: str) -> BobError:
    if isinstance(error, paramiko.BadHostKeyException):
        return Permanent(
            f"{login}: its host key differs from the pinned one",
            cure="If the host was reinstalled, remove its old key: "
            f"ssh-keygen -R {shlex.quote(known_as(login))} -f {login.pins}"
            if login.pins
            else "If the host was reinstalled, abort this operation and add the node again.",
        )
    if isinstance(error, paramiko.ChannelException) or complaint:
        reason = complaint or getattr(error, "text", "")
        return Temporary(
            f"{login}: not reachable by SSH through {login.proxy}: {reason}",
            cure="Check that the host is on, and that the bastion may forward connections to it.",
        )
    return ssh_errors.unreachable(login, error)


class _CannotSign(Exception):
    """A key failed to sign the authentication request."""


class _Strategy:
    """An auth strategy that tries each key. paramiko calls it after verifying the host key."""

    def __init__(self, login: Login, ring: Ring) -> None:
        self._login = login
        self._ring = ring

    def authenticate(self, transport: paramiko.Transport) -> None:
        refused: list[Offer] = []
        for offer in self._ring.offers:
            try:
                more = transport.auth_publickey(self._login.user, offer.key)
            except paramiko.BadAuthenticationType as error:
                raise ssh_errors.no_keys_taken(self._login, error.allowed_types) from error
            except paramiko.AuthenticationException as error:
                if "timeout" in str(error).lower():
                    silent = f"{self._login}: authentication timed out"
                    raise Temporary(silent, cure=CHECK_HOST) from error
                refused.append(offer)
                if not transport.is_active():
                    break
            except (OSError, EOFError, paramiko.SSHException) as error:
                if isinstance(error, OSError | EOFError) and not isinstance(error, TimeoutError):
                    raise
                self._ring.offers.remove(offer)
                problem = f"the key {offer.label} cannot sign: {str(error) or 'timed out'}"
                self._ring.obstacles.append(
                    Obstacle(
                        problem, "check ssh-add -l; the key may need a touch or a confirmation"
                    )
                )
                raise _CannotSign from error
            else:
                if more:
                    raise Permanent(
                        f"{self._login}: the host accepted the SSH key but also requires: "
                        f"{' or '.join(more)}",
                        cure="Bob logs in with a key only: on the host, exempt this user from "
                        "AuthenticationMethods and from any second factor.",
                    )
                return
        left = len(self._ring.offers) - len(refused)
        extensions: dict[str, bytes] = getattr(transport, "server_extensions", {})
        taken = extensions.get("server-sig-algs", b"").decode()
        raise ssh_errors.refusal(self._login, refused, left, taken, self._ring.obstacles)


def _fast_transport(sock: Any, **options: Any) -> paramiko.Transport:
    if getattr(sock, "family", None) in (socket.AF_INET, socket.AF_INET6):
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, SILENCE_MS)
    transport = paramiko.Transport(
        sock, default_window_size=WINDOW_BYTES, default_max_packet_size=PACKET_BYTES, **options
    )
    security = transport.get_security_options()
    # Prefer AES-GCM: it needs no separate MAC and takes half the CPU time of CTR + HMAC.
    gcm = [name for name in security.ciphers if "gcm" in name]
    security.ciphers = (*gcm, *(name for name in security.ciphers if name not in gcm))
    return transport
