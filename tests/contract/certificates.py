"""Certificates for services that run without a cluster."""

from __future__ import annotations

from datetime import UTC, datetime
from functools import cache
from pathlib import Path

from bob.provision.certificates import KeyPair, LeafRequest, create_authority, issue
from bob.services.tls.issuing import ca_name


@cache
def ca(name: str) -> KeyPair:
    return create_authority(ca_name(name, "test"), datetime.now(UTC))


def bundle(authority: str, *names: str) -> str:
    return issue(ca(authority), LeafRequest(names), datetime.now(UTC)).bundle()


def for_peers(directory: Path, service: str, authority: str) -> None:
    """What the jobs of MariaDB and RabbitMQ put into /secrets."""
    directory.mkdir(exist_ok=True)
    name = f"{service}.service.consul"
    (directory / "server.pem").write_text(bundle("internal", name))
    (directory / "peer.pem").write_text(bundle(authority, name))
    (directory / "peer-ca.pem").write_bytes(ca(authority).certificate)


def for_load_balancer(directory: Path) -> None:
    """What the job of HAProxy puts into its secrets."""
    (directory / "public.pem").write_text(bundle("public", "localhost"))
    (directory / "server.pem").write_text(bundle("internal", "haproxy.service.consul"))
    (directory / "ca.pem").write_bytes(ca("internal").certificate)
