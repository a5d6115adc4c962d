"""A manager's settings and cluster records, and the rules for inviting and joining. Pure."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field, replace
from typing import Any

from tunnel.invitation import NAME

# The clusters' loopback ports lie below Nomad's dynamic range and the kernel's ephemeral range,
# because a cluster whose port is taken cannot connect.
FIRST_PORT = 15001
INVITED_SECONDS = 3600
LINE = re.compile(r"ssh-ed25519 [A-Za-z0-9+/]{68}")
NO_TIME = 0.0
SITES, TOKEN_PREFIX = "sites", "bob-site-"


class Refused(Exception):
    """A rejected request. The message gives the reason."""


@dataclass(frozen=True)
class Settings:
    """A manager's settings, as given to `bob tunnel serve`.

    Clusters connect to `address` on `port`. Users reach them on `web_port` at subdomains of
    `domain`, over TLS if there is a `certificate` (one file, including the key). Both ports bind to
    `listen`, or to all addresses if it is "". Multiple hosts share the VIP `entry` and keep the
    clusters in Consul, using the agent at `consul` and `token`.
    """

    address: str
    port: int
    domain: str
    web_port: int
    certificate: str = ""
    listen: str = ""
    entry: str = ""
    consul: str = ""
    token: str = field(default="", repr=False)

    @classmethod
    def of(
        cls, address: str, domain: str = "", web_port: int = 0, certificate: str = "", **more: Any
    ) -> Settings:
        """Create settings with defaults: `address` as the domain, and the standard web port."""
        usual = 443 if certificate else 80
        return cls(
            address=address,
            domain=(domain or address).lower(),
            web_port=web_port or usual,
            certificate=certificate,
            **more,
        )

    @property
    def sites_host(self) -> str:
        """The host name of the page of all sites."""
        return f"{SITES}.{self.domain}"

    def public(self, name: str, host: str = "") -> str:
        """Return a cluster's public URL."""
        scheme, usual = ("https", 443) if self.certificate else ("http", 80)
        port = "" if self.web_port == usual else f":{self.web_port}"
        return f"{scheme}://{host or f'{name}.{self.domain}'}{port}"


@dataclass(frozen=True)
class Cluster:
    """A cluster's record: loopback port, public URL, key and latest invitation.

    Times are Unix times; 0 means never. With `token`, the manager reads its summary.
    """

    port: int
    public: str
    key: str = ""
    invitation: str = ""
    until: float = NO_TIME
    used: float = NO_TIME
    token: str = field(default="", repr=False)

    @property
    def host(self) -> str:
        """The host name that HAProxy routes by."""
        return self.public.partition("://")[2].partition(":")[0]

    @property
    def console(self) -> str:
        """The URL of its console, an origin of its own that the same wildcard covers."""
        return re.sub(r"://[^.:]*", r"\g<0>-console", self.public)

    @property
    def console_host(self) -> str:
        """The host name of its console."""
        return Cluster(0, self.console).host


Clusters = Mapping[str, Cluster]


def parse(text: str) -> dict[str, Cluster]:
    """Parse the output of `dump` into clusters by name."""
    return {name: Cluster(**body) for name, body in json.loads(text).items()}


def dump(known: Clusters) -> str:
    """Serialize clusters for the state directory and Consul."""
    bodies = {name: asdict(each) for name, each in known.items()}
    for body in bodies.values():
        if not body["token"]:  # a manager's host with an older Bob rejects the key
            del body["token"]
    return json.dumps(bodies, indent=2)


def invite(
    known: dict[str, Cluster],
    settings: Settings,
    name: str,
    key: str,
    now: float,
    host: str = "",
    again: bool = False,
) -> Cluster:
    """Allow the holder of `key` to join once as the cluster `name`. Raises `Refused`.

    Inviting a cluster that has already joined requires `again`. Its old key stays valid until it
    presents a new one.
    """
    if not NAME.fullmatch(name):
        raise Refused(f"{name!r} is not a valid name: use up to 40 characters of a-z, 0-9 and -")
    public, before = settings.public(name, host), known.get(name)
    if before and before.key and not again:
        raise Refused(f"{name} has already joined")
    if any(other.host == Cluster(0, public).host for n, other in known.items() if n != name):
        raise Refused(f"another cluster has the address {public}")
    shared = [each for each in known.values() if each.token]
    if any(Cluster(0, public).host in (each.console_host, settings.sites_host) for each in shared):
        raise Refused(f"{public} is the address of a console, or of the page of sites")
    taken = {cluster.port for cluster in known.values()}
    port = next(port for port in range(FIRST_PORT, 65536) if port not in taken)
    made = before or Cluster(port, public)
    made = replace(made, public=settings.public(name, host or made.host))
    made = replace(made, invitation=key, until=now + INVITED_SECONDS, used=NO_TIME)
    known[name] = made
    return made


def accept(cluster: Cluster | None, key: str, now: float) -> Cluster:
    """Redeem an invitation, returning the cluster with `key` set. Pure. Raises `Refused`.

    Idempotent for the same key, because the response may be lost.
    """
    if cluster is None or not cluster.invitation:
        raise Refused("the manager has revoked this invitation")
    if not LINE.fullmatch(key):
        raise Refused("this is not a cluster's key")
    if cluster.used:
        if cluster.key == key:
            return cluster
        raise Refused("this invitation has already been used")
    if now >= cluster.until:
        raise Refused("this invitation has expired: it was valid for an hour")
    return replace(cluster, key=key, used=now)


def state(cluster: Cluster, now: float) -> str:
    """Describe a cluster's invitation and join status. Pure."""
    if cluster.invitation and not cluster.used:
        left = (cluster.until - now) / 60
        invited = (
            f"invited for {left:.0f} more minutes" if left > 0 else "its invitation has expired"
        )
        return f"has joined; {invited}" if cluster.key else invited
    return "has joined" if cluster.key else "has no invitation"


def set_token(known: dict[str, Cluster], settings: Settings, name: str, token: str | None) -> None:
    """Store a cluster's read-only token, or remove it with None. Raises `Refused`."""
    if name not in known:
        raise Refused(f"there is no cluster {name}")
    if token is not None and not re.fullmatch(TOKEN_PREFIX + r"[A-Za-z0-9_-]{43}", token):
        raise Refused("this is not a whole token from bob tunnel share")
    if token and not settings.certificate:
        raise Refused("the page of sites needs TLS: give the manager a certificate")
    for other, cluster in known.items():
        if token and cluster.host in (settings.sites_host, known[name].console_host):
            raise Refused(
                f"{other} has the address {cluster.host}: invite it with another --public"
            )
    known[name] = replace(known[name], token=token or "")


def remove(known: dict[str, Cluster], name: str) -> None:
    """Remove a cluster; its connection closes within seconds. Raises `Refused`."""
    if known.pop(name, None) is None:
        raise Refused(f"there is no cluster {name}")
