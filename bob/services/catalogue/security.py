"""The schema of firewall rules and certificates in `service.yaml`."""

from __future__ import annotations

from typing import Annotated, Literal

from pydantic import BeforeValidator, Field, model_validator

from bob.services.catalogue.parameter import Name, Part

Access = Literal["public", "clients", "cluster"]
"""Who may reach a port: anyone, a data store's clients, or only nodes and trusted addresses."""

DnsName = Annotated[str, Field(pattern=r"^[a-z0-9]([a-z0-9.-]{0,251}[a-z0-9])?$")]
HIGHEST_PORT = 65535


def _as_text(given: object) -> object:
    return str(given) if type(given) is int else given


class PortRange(Part):
    """Ports that a service uses on its hosts, but that Nomad does not allocate."""

    ports: Annotated[str, BeforeValidator(_as_text), Field(pattern=r"^[0-9]{1,5}(-[0-9]{1,5})?$")]
    title: str
    protocol: Literal["tcp", "udp"] = "tcp"
    access: Access = "cluster"
    all_nodes: bool = False
    """The ports are also in use on nodes that run no instance of the service."""

    @property
    def bounds(self) -> tuple[int, int]:
        """The first and the last port."""
        first, _, last = self.ports.partition("-")
        return int(first), int(last or first)

    @model_validator(mode="after")
    def _is_a_range(self) -> PortRange:
        first, last = self.bounds
        if not 1 <= first <= last <= HIGHEST_PORT:
            raise ValueError(f"{self.ports} is not a range within 1-{HIGHEST_PORT}")
        return self


class Certificate(Part):
    """A certificate for `<service>.service.consul` that the robot issues to all instances."""

    ca: Name = "internal"
    """The signing CA, which is created on first use."""
    names: tuple[DnsName, ...] = ()
    """Additional DNS names."""
    addresses: bool = False
    """Whether to include every node's management address."""
    peers: bool = False
    """Whether instances use it for mutual TLS, and so cannot run alongside instances without it."""
