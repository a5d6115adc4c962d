"""What a manager's end knows of itself and its clusters, and who of them may connect. Pure."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field, replace
from typing import Any

from tunnel.invitation import NAME

# On loopback, for the clusters: below the ports that Nomad gives to services, and the kernel to
# whoever connects. A cluster whose port is taken has no way in.
FIRST_PORT = 15001
INVITED_SECONDS = 3600
LINE = re.compile(r"ssh-ed25519 [A-Za-z0-9+/]{68}")
NO_TIME = 0.0


class Refused(Exception):
    """A request that cannot be; says why."""


@dataclass(frozen=True)
class Settings:
    """What `bob tunnel serve` was told.

    Clusters connect to `address` at `port`. Users reach them at `web_port` of names below `domain`,
    by TLS when there is a `certificate` (with its key, in one file). Both listen at the address
    `listen`, "": at all of the host. Several hosts share the address `entry`, and the clusters in
    Consul, whose agent at `consul` takes the `token`.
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
        """With what holds unless somebody says it: names below the address, and usual ports."""
        usual = 443 if certificate else 80
        return cls(
            address=address,
            domain=(domain or address).lower(),
            web_port=web_port or usual,
            certificate=certificate,
            **more,
        )

    def public(self, name: str, host: str = "") -> str:
        """Where users reach a cluster."""
        scheme, usual = ("https", 443) if self.certificate else ("http", 80)
        port = "" if self.web_port == usual else f":{self.web_port}"
        return f"{scheme}://{host or f'{name}.{self.domain}'}{port}"


@dataclass(frozen=True)
class Cluster:
    """A cluster: its port on loopback, where users reach it, its key, and its last invitation.

    Times are in Unix time, 0: never.
    """

    port: int
    public: str
    key: str = ""
    invitation: str = ""
    until: float = NO_TIME
    used: float = NO_TIME

    @property
    def host(self) -> str:
        """The name by which haproxy knows it."""
        return self.public.partition("://")[2].partition(":")[0]


Clusters = Mapping[str, Cluster]


def parse(text: str) -> dict[str, Cluster]:
    """All clusters by name, as `dump` wrote them."""
    return {name: Cluster(**body) for name, body in json.loads(text).items()}


def dump(known: Clusters) -> str:
    """As a folder and Consul keep them."""
    return json.dumps({name: asdict(each) for name, each in known.items()}, indent=2)


def invite(
    known: dict[str, Cluster],
    settings: Settings,
    name: str,
    key: str,
    now: float,
    host: str = "",
    again: bool = False,
) -> Cluster:
    """Let whoever has `key` join once as this cluster. Raises `Refused`.

    A cluster that has joined keeps its key until a new one comes; `again`: this is meant.
    """
    if not NAME.fullmatch(name):
        raise Refused(f"{name!r} is not a valid name: use up to 40 characters of a-z, 0-9 and -")
    public, before = settings.public(name, host), known.get(name)
    if before and before.key and not again:
        raise Refused(f"{name} has already joined")
    if any(other.host == Cluster(0, public).host for n, other in known.items() if n != name):
        raise Refused(f"another cluster has the address {public}")
    taken = {cluster.port for cluster in known.values()}
    port = next(port for port in range(FIRST_PORT, 65536) if port not in taken)
    made = before or Cluster(port, public)
    if host or not before:
        made = replace(made, public=public)
    made = replace(made, invitation=key, until=now + INVITED_SECONDS, used=NO_TIME)
    known[name] = made
    return made


def accept(cluster: Cluster | None, key: str, now: float) -> Cluster:
    """What becomes of a cluster that an invitation brings a key. Pure. Raises `Refused`.

    An answer may be lost, so the same key may come again.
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
    """How far a cluster has come, for people. Pure."""
    if cluster.invitation and not cluster.used:
        left = (cluster.until - now) / 60
        invited = (
            f"invited for {left:.0f} more minutes" if left > 0 else "its invitation has expired"
        )
        return f"has joined; {invited}" if cluster.key else invited
    return "has joined" if cluster.key else "has no invitation"


def remove(known: dict[str, Cluster], name: str) -> None:
    """Forget a cluster; its connection ends within seconds. Raises `Refused`."""
    if known.pop(name, None) is None:
        raise Refused(f"there is no cluster {name}")
