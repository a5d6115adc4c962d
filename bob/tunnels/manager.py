"""The manager's end as people work with it: a folder of one host, or the hosts of a cluster."""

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

from bob.clients.consul import Consul
from bob.clients.nomad import Variables
from bob.errors import UsageError
from bob.provision.certificates import end_of
from bob.services.catalogue import own_catalogue
from bob.services.catalogue.render import value
from bob.services.configuration.store import newest, reveal, set_secret
from bob.services.specs import read_spec
from bob.tunnels.manager_host import USER, key_pair, seed
from tunnel import clusters, kept
from tunnel.clusters import Cluster, Refused, Settings
from tunnel.configs import HOST_KEY
from tunnel.invitation import KEY_BYTES, Invitation, Unreadable, public_line
from tunnel.manager import ANSWER_SECONDS, answer, ask

SERVICE, ADDRESS = "tunnel-end", "address"
ASKED_AT_ONCE = 16
WARN_DAYS, DAY = 21, 86400.0
DEPLOY = f"bob deploy {SERVICE}"


class End(Protocol):
    """Where a manager's end keeps its clusters, and how it is asked. All may raise `Refused`."""

    @property
    def user(self) -> str:
        """As whom clusters log in."""

    @property
    def log(self) -> str:
        """The command that shows what the end said."""

    def settings(self) -> Settings:
        """What it was told."""

    def host_key(self) -> bytes:
        """The public half."""

    def clusters(self) -> Mapping[str, Cluster]:
        """All that it knows."""

    def changing(self) -> AbstractContextManager[dict[str, Cluster]]:
        """The same, to be changed."""

    def ask(self, cluster: Cluster) -> str:
        """Why users get no answer from a cluster, or ""."""

    def certificate(self) -> bytes:
        """What it shows to users, as PEM; empty without TLS, or when that cannot be seen now."""


class Folder:
    """That of this host, which may be one of several."""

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


class Hosts:
    """Those of a cluster with the service `tunnel-end`; they follow what Consul knows."""

    user, log = USER, f"bob service logs {SERVICE}"
    _key = kept.PREFIX + kept.SHARED

    def __init__(self, consul: Consul, variables: Variables) -> None:
        self._consul = consul
        self._variables = variables
        self._service = own_catalogue().service(SERVICE)

    def deployed(self) -> bool:
        """Whether there are such hosts."""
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
        """As users do, but by no name: this machine may not be able to look it up."""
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

    @cached_property
    def _door(self) -> tuple[str, int, ssl.SSLContext | None]:
        """Where to ask: any host leads to all clusters. Nothing is said there that is secret."""
        hosts = [each.address for each in self._consul.catalog.service(SERVICE) if each.passing]
        settings, tls = self.settings(), None
        if settings.certificate:
            tls = ssl.create_default_context()
            tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
        return hosts[0] if hosts else "", settings.web_port, tls

    def take_over(self, folder: Path) -> Settings:
        """Become the end that had this folder on one host; its settings. Raises `UsageError`.

        Clusters that had joined it need to know nothing of that: host key, keys and ports stay.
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
    """As the service has them; None: what holds unless somebody says it."""
    usual = Settings.of(settings.address, certificate=settings.certificate, port=settings.port)
    return {
        ADDRESS: settings.address,
        "port": str(settings.port),
        "domain": None if settings.domain == usual.domain else settings.domain,
        "web_port": None if settings.web_port == usual.web_port else str(settings.web_port),
    }


def is_end(folder: Path) -> bool:
    """This host has a manager's end, and we may see it."""
    return os.access(folder / kept.SETTINGS, os.R_OK)


def invite(end: End, name: str, host: str = "", again: bool = False) -> Invitation:
    """An invitation for a cluster; one before it no longer holds. Raises `UsageError`."""
    login = key_pair()
    with _telling():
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
    with _telling(), end.changing() as known:
        clusters.remove(known, name)


def look(end: End, now: float) -> dict[str, Any]:
    """How this end and its clusters are, for people and programs."""
    with _telling():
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
    """What to say of a certificate that expires soon; "" when there is time."""
    if until is None or until - now > WARN_DAYS * DAY:
        return ""
    when = f"expires in {(until - now) // DAY:.0f} days" if until > now else "has expired"
    return f"the manager's certificate {when}"


@contextmanager
def _telling() -> Iterator[None]:
    """What cannot be, for people."""
    try:
        yield
    except PermissionError as error:
        raise UsageError(f"only root can read {error.filename}", cure="Run it with sudo.") from None
    except (Refused, Unreadable, OSError, ValueError) as error:
        raise UsageError(str(error), cure="See: bob tunnel status") from None
