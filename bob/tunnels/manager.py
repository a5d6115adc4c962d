"""Administration of a manager's tunnel end, whether on a single host or on a cluster."""

from __future__ import annotations

import base64
import os
import ssl
import time
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager, suppress
from functools import cached_property, partial
from http.client import HTTPConnection, HTTPSConnection
from pathlib import Path
from typing import Any, Protocol

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import load_ssh_private_key

from bob.clients import routes
from bob.clients.consul import Consul
from bob.clients.nomad import Variables
from bob.errors import UsageError
from bob.provision.certificates import end_of
from bob.services.catalogue import own_catalogue
from bob.services.catalogue.render import value
from bob.services.configuration.store import newest, reveal, set_secret
from bob.services.specs import read_spec
from bob.services.tls.endpoint import shared_address
from bob.tunnels.manager_host import USER, key_pair, seed
from tunnel import clusters, kept
from tunnel.clusters import Cluster, Refused, Settings
from tunnel.configs import HOST_KEY
from tunnel.invitation import KEY_BYTES, Invitation, Unreadable, key_file, public_line
from tunnel.manager import ANSWER_SECONDS, answer, ask, connect

SERVICE, ADDRESS = "tunnel-end", "address"
ASKED_AT_ONCE = 16
WARN_DAYS, DAY = 21, 86400.0
DEPLOY = f"bob deploy {SERVICE}"


class End(Protocol):
    """Access to a manager's state and health. Every method may raise `Refused`."""

    @property
    def user(self) -> str:
        """The SSH user that clusters log in as."""

    @property
    def log(self) -> str:
        """The command that shows the manager's log."""

    def settings(self) -> Settings:
        """Return the manager's settings."""

    def host_key(self) -> bytes:
        """Return the public host key."""

    def clusters(self) -> Mapping[str, Cluster]:
        """Return the known clusters by name."""

    def changing(self) -> AbstractContextManager[dict[str, Cluster]]:
        """Return a context manager that yields the clusters and saves changes on exit."""

    def ask(self, cluster: Cluster) -> str:
        """Probe a cluster as a user would. Returns the error, or ""."""

    def certificate(self) -> bytes:
        """Return the served certificate as PEM; empty without TLS or if unavailable."""

    def private_key(self) -> str:
        """Return the text of the private host key's file."""

    def page(self) -> HTTPConnection:
        """Open a trusted connection to the page of sites. Raises `OSError`."""


class Folder:
    """A manager accessed through its state directory on this host, possibly one of several."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    @property
    def user(self) -> str:
        return self._folder.owner()

    @property
    def log(self) -> str:
        return Hosts.log if self.settings().consul else "journalctl -u bob-tunnel"

    def settings(self) -> Settings:
        return kept.load_settings(self._folder)

    def host_key(self) -> bytes:
        line = (self._folder / f"{HOST_KEY}.pub").read_text(encoding="utf-8")
        return base64.b64decode(line.split()[1])[-KEY_BYTES:]

    def clusters(self) -> Mapping[str, Cluster]:
        return kept.clusters(self._folder)

    def changing(self) -> AbstractContextManager[dict[str, Cluster]]:
        return kept.changing(self._folder)

    def ask(self, cluster: Cluster) -> str:
        return ask(self._folder, cluster.host)

    def certificate(self) -> bytes:
        file = self.settings().certificate
        return Path(file).read_bytes() if file else b""

    def private_key(self) -> str:
        return (self._folder / HOST_KEY).read_text(encoding="utf-8")

    def page(self) -> HTTPConnection:
        return connect(self._folder)


class Hosts:
    """A manager run as the cluster service `tunnel-end`, with its state in Consul."""

    user, log = USER, f"bob service logs {SERVICE}"
    _key = kept.PREFIX + kept.SHARED

    def __init__(self, consul: Consul, variables: Variables) -> None:
        self._consul = consul
        self._variables = variables
        self._service = own_catalogue().service(SERVICE)

    def deployed(self) -> bool:
        """Return whether the service is deployed."""
        return read_spec(self._consul, SERVICE) is not None

    def settings(self) -> Settings:
        said = partial(value, self._service, values=newest(self._consul, SERVICE).values)
        if not said(ADDRESS):
            raise UsageError(
                "the manager has no address yet",
                cure=f"bob config set {SERVICE} {ADDRESS}=manager.example.net",
            )
        return Settings.of(
            address=said(ADDRESS),
            port=int(said("port")),
            domain=said("domain"),
            web_port=int(said("web_port")),
            certificate=said("certificate"),
        )

    def host_key(self) -> bytes:
        return key_pair(seed(reveal(self._variables, self._service, HOST_KEY)))[KEY_BYTES:]

    def clusters(self) -> Mapping[str, Cluster]:
        entry = self._consul.kv.get(self._key)
        return clusters.parse(entry.value.decode()) if entry else {}

    @contextmanager
    def changing(self) -> Iterator[dict[str, Cluster]]:
        entry = self._consul.kv.get(self._key, consistent=True)
        known = clusters.parse(entry.value.decode()) if entry else {}
        yield known
        index = entry.modify_index if entry else 0
        if not self._consul.kv.put(self._key, clusters.dump(known), cas=index):
            raise Refused("the clusters were changed concurrently: try again")

    def ask(self, cluster: Cluster) -> str:
        """Probe a cluster through a host's IP address, since its name may not resolve here."""
        host, port, tls = self._door
        if not host:
            return "no host of the manager is healthy"
        way = HTTPConnection(host, port, timeout=ANSWER_SECONDS)
        if tls:
            way = HTTPSConnection(host, port, timeout=ANSWER_SECONDS, context=tls)
        try:
            way.connect()
        except OSError as error:
            return f"this machine cannot connect to {host}, port {port}, as users would: {error}"
        return answer(way, cluster.host)

    def certificate(self) -> bytes:
        host, port, tls = self._door
        with suppress(OSError):
            if host and tls:
                return ssl.get_server_certificate((host, port), timeout=ANSWER_SECONDS).encode()
        return b""

    def private_key(self) -> str:
        return key_file(key_pair(seed(reveal(self._variables, self._service, HOST_KEY))))

    def page(self) -> HTTPConnection:
        """Connect to the VIP, since only its host has the tunnels."""
        settings, trust = self.settings(), ssl.create_default_context()
        plain = routes.connect(shared_address(self._consul), settings.web_port, ANSWER_SECONDS)
        connection = HTTPConnection(settings.sites_host)
        connection.sock = trust.wrap_socket(plain, server_hostname=settings.sites_host)
        return connection

    @cached_property
    def _door(self) -> tuple[str, int, ssl.SSLContext | None]:
        """The host, port and TLS context for probes. Any healthy host routes to all clusters.

        Probes carry no secrets, so the certificate is not verified.
        """
        hosts = [each.address for each in self._consul.catalog.service(SERVICE) if each.passing]
        settings, tls = self.settings(), None
        if settings.certificate:
            tls = ssl.create_default_context()
            tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
        return hosts[0] if hosts else "", settings.web_port, tls

    def take_over(self, folder: Path) -> Settings:
        """Import a single-host manager's state directory, and return its settings.

        This is transparent to joined clusters: the host key, keys and ports are preserved. Raises
        `UsageError`.
        """
        try:
            settings, theirs = kept.load_settings(folder), kept.clusters(folder)
            key = load_ssh_private_key((folder / HOST_KEY).read_bytes(), None)
            if not isinstance(key, Ed25519PrivateKey):
                raise ValueError(f"{HOST_KEY} has an unsupported key type")
        except (Refused, OSError, ValueError) as error:
            raise UsageError(
                f"{folder} is not a manager's state directory: {error}",
                cure="Copy it from its host, as root: scp -r root@HOST:/var/lib/bob-tunnel .",
            ) from None
        if self.deployed():
            raise UsageError(
                f"{SERVICE} is already running with its own host key",
                cure=f"bob undeploy {SERVICE}, then this command again, then {DEPLOY}",
            )
        with self.changing() as known:
            if known and known != theirs:
                raise UsageError(
                    f"this manager already has clusters: {', '.join(sorted(known))}",
                    cure="Invite the other manager's clusters: bob tunnel invite NAME",
                )
            known.update(theirs)
            text = base64.urlsafe_b64encode(key.private_bytes_raw()).decode()
            set_secret(self._variables, self._service, HOST_KEY, text)
        return settings


def parameters(settings: Settings) -> dict[str, str | None]:
    """Convert settings to `tunnel-end` parameters, with None for default values."""
    usual = Settings.of(settings.address, certificate=settings.certificate, port=settings.port)
    return {
        ADDRESS: settings.address,
        "port": str(settings.port),
        "domain": None if settings.domain == usual.domain else settings.domain,
        "web_port": None if settings.web_port == usual.web_port else str(settings.web_port),
    }


def is_end(folder: Path) -> bool:
    """Return whether `folder` holds a manager's state that this user can read."""
    return os.access(folder / kept.SETTINGS, os.R_OK)


def invite(end: End, name: str, host: str = "", again: bool = False) -> Invitation:
    """Create an invitation for a cluster, revoking any earlier one. Raises `UsageError`."""
    login = key_pair()
    with telling():
        settings, public = end.settings(), public_line(login[KEY_BYTES:])
        with end.changing() as known:
            cluster = clusters.invite(known, settings, name, public, time.time(), host, again)
        return Invitation(
            name=name,
            user=end.user,
            address=settings.address,
            port=settings.port,
            forward=cluster.port,
            public=cluster.public,
            host_key=end.host_key(),
            login=login[:KEY_BYTES],
        )


def forget(end: End, name: str) -> None:
    """Remove a cluster. Raises `UsageError`."""
    with telling(), end.changing() as known:
        clusters.remove(known, name)


def look(end: End, now: float) -> dict[str, Any]:
    """Return the status of a manager and its clusters, for display or JSON output."""
    with telling():
        settings, known = end.settings(), dict(sorted(end.clusters().items()))
        with ThreadPoolExecutor(ASKED_AT_ONCE) as pool:
            said = list(pool.map(lambda each: end.ask(each) if each.key else "", known.values()))
        pem = end.certificate()
        until = end_of(pem).timestamp() if pem else None
    cure = f"In the cluster: bob tunnel status. Here: {end.log}"
    rows = [
        {
            "name": name,
            "public": cluster.public,
            "state": clusters.state(cluster, now),
            "broken": broken,
            "cure": cure if broken else "",
        }
        for (name, cluster), broken in zip(known.items(), said, strict=True)
    ]
    return {
        "address": f"{settings.address}:{settings.port}",
        "clusters": rows,
        "certificate_until": until,
        "certificate_warning": expiry_warning(until, now),
    }


def expiry_warning(until: float | None, now: float) -> str:
    """Return a warning if the certificate has expired or expires soon, else ""."""
    if until is None or until - now > WARN_DAYS * DAY:
        return ""
    when = f"expires in {(until - now) // DAY:.0f} days" if until > now else "has expired"
    return f"the manager's certificate {when}"


@contextmanager
def telling() -> Iterator[None]:
    """Convert tunnel and file errors to `UsageError`."""
    try:
        yield
    except PermissionError as error:
        raise UsageError(f"only root can read {error.filename}", cure="Run it with sudo.") from None
    except (Refused, Unreadable, OSError, ValueError) as error:
        raise UsageError(str(error), cure="See: bob tunnel status") from None
