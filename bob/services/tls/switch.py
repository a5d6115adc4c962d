"""Preflight checks for switching a cluster deployed by an older release to TLS."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from bob.clients.consul import Consul
from bob.errors import PreflightRefused
from bob.services.catalogue import Catalogue, Service
from bob.services.configuration.store import newest
from bob.services.specs import ServiceSpec, read_specs
from bob.services.tls.endpoint import HAPROXY, HTTPS_PORT, configured_url

TUNNEL_END = "tunnel-end"
SECOND_PORT = 8443
NEEDED = {
    HAPROXY: {"haproxy.cfg": "haproxy-tls"},
    "mariadb": {"settings.json": "peer.pem"},
    "rabbitmq": {
        "definitions.json": "vhosts_of",
        "env": "inet_tls",
        "rabbitmq.conf": "listeners.ssl",
    },
}
"""For each template, a string that only its TLS-capable versions contain."""


def without_tls(catalogue: Catalogue, specs: Mapping[str, ServiceSpec]) -> list[str]:
    """List the deployed services that `bob deploy` has not yet switched to TLS."""
    return [
        name
        for name, spec in sorted(specs.items())
        if not spec.tls and name in catalogue.names() and catalogue.service(name).certificates
    ]


def refuse_old_templates(consul: Consul, services: Iterable[Service]) -> None:
    """Raise `PreflightRefused` if a template override of these services predates TLS."""
    names = [service.name for service in services]
    for name in names:
        texts = newest(consul, name).texts if name in NEEDED else {}
        for file, word in NEEDED.get(name, {}).items():
            if file in texts and word not in texts[file]:
                raise PreflightRefused(
                    f"your own {file} of {name} does not support TLS; nothing was changed",
                    cure=f"Merge your changes into jobs/{name}/templates/{file} of this release, "
                    f"then: bob config set {name} --template {file}=PATH",
                )


def refuse_https_only(consul: Consul, catalogue: Catalogue) -> None:
    """Raise `PreflightRefused` while something still depends on plain HTTP."""
    if old := without_tls(catalogue, read_specs(consul)):
        raise PreflightRefused(
            f"{', '.join(old)} still use plain HTTP; nothing was changed",
            cure=f"Switch them to TLS first: bob deploy {' '.join(old)}",
        )
    if (url := configured_url(consul)).startswith("http://"):
        raise PreflightRefused(
            f"the Keystone catalog sends users to {url}; nothing was changed",
            cure="Change that first: bob config set keystone public_address=https://NAME",
        )


def other_https_port(
    consul: Consul, catalogue: Catalogue, deploying: Iterable[Service]
) -> tuple[int, str] | None:
    """If another service uses port 443, return a free HTTPS port and that service's name."""
    names = {service.name for service in deploying}
    if HAPROXY not in names or "https_port" in newest(consul, HAPROXY).values:
        return None
    owners: dict[int | str, str] = {}
    for name in sorted((names | read_specs(consul).keys()) & {*catalogue.names()}):
        service = catalogue.service(name)
        ports = [*service.ports.values(), *([service.expose.port] if service.expose else ())]
        if name == TUNNEL_END:  # unless web_port is set, it takes 443 once it has TLS
            ports.append(int(newest(consul, name).values.get("web_port", 0)) or HTTPS_PORT)
        owners |= dict.fromkeys(ports, name)
    if HTTPS_PORT not in owners:
        return None
    free = next(port for port in range(SECOND_PORT, 2**16) if port not in owners)
    return free, owners[HTTPS_PORT]
