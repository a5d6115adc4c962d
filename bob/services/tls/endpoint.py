"""The load balancer's public URL, and the CAs that its clients must trust.

jobs/shared/openstack.j2 derives the same URL on the hosts.
"""

from __future__ import annotations

import re
import ssl
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

from bob.clients.consul import Consul
from bob.errors import UsageError
from bob.keys import CA_CERTIFICATES
from bob.paths import read_private, write_private
from bob.services.configuration.store import newest
from bob.services.specs import read_spec

S3_PORT = 7780
KEYSTONE, KEEPALIVED, HAPROXY = "keystone", "keepalived", "haproxy"
PUBLIC_CA, INTERNAL_CA = "public", "internal"
OWN_CA = "_own"  # root CA of the operator's certificate; not a valid name for Bob's own CAs
HTTPS_PORT = 443
HOST = re.compile(r"([A-Za-z0-9][A-Za-z0-9-]{0,62}\.){0,10}[A-Za-z0-9][A-Za-z0-9-]{0,62}")
CA_FILE = "pki/https-ca.pem"  # in the cluster's directory


@dataclass(frozen=True)
class Listeners:
    """The load balancer's listeners. `https_port` is None until `bob deploy` upgrades it."""

    https_port: int | None
    plain: bool


def listeners(consul: Consul) -> Listeners:
    """Return the listeners as currently deployed and configured."""
    spec = read_spec(consul, HAPROXY)
    if spec is None or not spec.tls:
        return Listeners(None, plain=True)
    values = newest(consul, HAPROXY).values
    return Listeners(https_port_of(values), plain_http(values))


def https_port_of(values: Mapping[str, str]) -> int:
    """Return the HTTPS port from the load balancer's parameters."""
    return int(values.get("https_port", HTTPS_PORT))


def plain_http(values: Mapping[str, str]) -> bool:
    """Return whether the load balancer's parameters enable plain HTTP."""
    return values.get("plain_http") != "false"


def https_url(host: str, port: int) -> str:
    """Build an HTTPS URL, omitting the default port."""
    return f"https://{host}" if port == HTTPS_PORT else f"https://{host}:{port}"


def configured_url(consul: Consul) -> str:
    """Return Keystone's `public_address` as a URL, or "" if it is not set."""
    address = newest(consul, KEYSTONE).values.get("public_address", "")
    return address if not address or address.startswith("https://") else f"http://{address}"


def public_url(consul: Consul) -> str:
    """Return the cloud's base URL: `public_address`, else the VIP, else a load balancer.

    Raises `UsageError` if `public_address` is unset and no load balancer is healthy.
    """
    if configured := configured_url(consul):
        return configured
    passing = [each for each in consul.catalog.service(HAPROXY) if each.passing]
    if not passing:
        raise UsageError(
            "no HAProxy instance is healthy: OpenStack is unreachable", cure="See: bob status"
        )
    host, port = shared_address(consul) or passing[0].address, listeners(consul).https_port
    return https_url(host, port) if port else f"http://{host}:{passing[0].port}"


def shared_address(consul: Consul) -> str:
    """Return the VIP, or "" if keepalived is not deployed or has no address."""
    address = newest(consul, KEEPALIVED).values.get("address", "")
    return address if address and read_spec(consul, KEEPALIVED) else ""


def public_hosts(consul: Consul) -> tuple[str, ...]:
    """Return the host of `public_address` and the VIP, omitting whichever is unset."""
    named = urlsplit(configured_url(consul)).hostname
    vip = newest(consul, KEEPALIVED).values.get("address")
    return tuple(host for host in (named, vip) if host)


def public_host(consul: Consul, given: str = "") -> str:
    """Return the host name that a certificate must be valid for. Raises `UsageError`."""
    if given and not HOST.fullmatch(given):
        raise UsageError(f"{given!r} is not a host name", cure="Write it like cloud.example.net.")
    return given or urlsplit(public_url(consul)).hostname or ""


def ca_certificate(consul: Consul, name: str) -> str:
    """Return a CA's certificate as PEM, or "" if there is no such CA."""
    entry = consul.kv.get(CA_CERTIFICATES + name)
    return entry.value.decode() if entry else ""


def trusted(consul: Consul) -> str:
    """Return the PEM CA bundle for clients of the public URL, or "" if the cluster has no CA.

    With an HTTPS `public_address` the system's CAs are included, since the operator's name or
    certificate may rely on them.
    """
    cluster, own = ca_certificate(consul, PUBLIC_CA), ca_certificate(consul, OWN_CA)
    system = ssl.get_default_verify_paths().cafile
    if cluster and system and configured_url(consul).startswith("https://"):
        return cluster + own + Path(system).read_text(encoding="utf-8", errors="replace")
    return cluster + own


def ca_file(consul: Consul, directory: Path) -> Path | None:
    """Write the `trusted` bundle to the cluster's directory. Returns its path; None if empty."""
    content, file = trusted(consul).encode(), directory / CA_FILE
    if not content:
        return None
    if read_private(file) != content:
        write_private(file, content, durable=False)
    return file
