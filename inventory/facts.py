"""The input of the rules: each individually valid value of the file, with its location.

Invalid values are omitted (the models report them), so that one bad address does not hide errors
elsewhere. This is also the only part of validation that looks at other files.
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import cache
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path
from typing import Any

from pydantic import TypeAdapter, ValidationError

from inventory.document import Document, Place, folder_of
from inventory.model import (
    BMC_PORT,
    DEFAULT_ZONE,
    REDFISH,
    REDFISH_PORT,
    SINGLE_SERVER,
    ComputeHa,
    VmNetwork,
)
from inventory.names import COMPUTE, NetworkName
from inventory.servers import FIVE_SERVERS_FROM, majority_zone, server_count
from inventory.values import Address, Addresses, AddressRange, Cidr, FilePath, Label, Port, Servers

PASSWORD_KINDS = ("password_file", "password_env", "password")


@dataclass(frozen=True)
class FileFact:
    """A file that the inventory refers to. `mode` is None if it does not exist."""

    place: Place
    path: Path
    mode: int | None
    secret: bool


@dataclass(frozen=True)
class BmcFact:
    """A node's BMC. `passwords` lists the password keys that are set."""

    place: Place
    address: IPv4Address | None
    passwords: tuple[str, ...]
    port: int = BMC_PORT
    system: str = ""


@dataclass(frozen=True)
class NodeFact:
    """A node's valid settings.

    `named` are the networks that it lists, and `addresses` those with a valid address. `computes`
    is whether it has the compute role.
    """

    place: Place
    name: str | None
    zone: str | None
    has_zone: bool
    named: frozenset[str] | None
    addresses: dict[NetworkName, IPv4Address]
    bmc: BmcFact | None
    computes: bool = False


@dataclass(frozen=True)
class Facts:
    """The valid parts of an inventory file. None stands for an invalid or missing part."""

    declared: frozenset[str] | None
    ranges: dict[NetworkName, IPv4Network]
    nodes: tuple[NodeFact, ...]
    servers: int | None
    five_servers_from: int
    single_server: bool
    files: tuple[FileFact, ...]
    compute_ha: ComputeHa | None = None
    free: AddressRange | None = None
    vm_network: VmNetwork | None = None

    def zones(self) -> set[str]:
        """Return the valid zone names."""
        return {node.zone for node in self.nodes if node.zone is not None}

    def wanted_servers(self) -> int:
        """Return the number of servers. Nodes with an invalid zone count as one extra zone."""
        zones = [node.zone or "" for node in self.nodes]
        return server_count(zones, self.servers, self.five_servers_from, single=self.single_server)

    def zone_with_majority(self) -> str | None:
        """Return the zone whose loss breaks quorum; None if there is none or data is missing."""
        zones = [node.zone for node in self.nodes if node.zone is not None]
        count = self.wanted_servers()
        if count == 1 or len(zones) < max(count, len(self.nodes)):
            return None
        return majority_zone(zones, count)


def gather(document: Document) -> Facts:
    """Extract the facts from a document. Never raises for invalid content."""
    top = _mapping(document.data)
    networks = top.get("networks")
    folder = folder_of(document.file)
    nodes = tuple(_node(i, _mapping(node)) for i, node in enumerate(_list(top.get("nodes"))))
    return Facts(
        declared=frozenset(networks) if isinstance(networks, dict) else None,
        ranges={
            name: cidr
            for name in NetworkName
            if (cidr := _sound(Cidr, _mapping(_mapping(networks).get(name)).get("cidr")))
        },
        nodes=nodes,
        servers=_sound(Servers, top.get("servers")),
        five_servers_from=_sound(int, top.get("five_servers_from")) or FIVE_SERVERS_FROM,
        single_server=top.get("single_server") == SINGLE_SERVER,
        files=tuple(_files(top, folder)),
        compute_ha=_compute_ha(top.get("compute_ha")),
        free=_sound(Addresses, top.get("free_addresses")),
        vm_network=_sound(VmNetwork, top.get("vm_network")),
    )


def _compute_ha(section: Any) -> ComputeHa | None:
    """Parse the `compute_ha` section, replacing each invalid value with its default."""
    if not isinstance(section, dict):
        return None
    sound = {key: value for key, value in section.items() if _sound(ComputeHa, {key: value})}
    return ComputeHa.model_validate(sound)


def _node(position: int, node: dict[str, Any]) -> NodeFact:
    place: Place = ("nodes", position)
    addresses = node.get("addresses")
    return NodeFact(
        place=place,
        name=_sound(Label, node.get("name")),
        zone=_sound(Label, node.get("zone", DEFAULT_ZONE)),
        has_zone="zone" in node,
        named=frozenset(addresses) if isinstance(addresses, dict) else None,
        addresses={
            name: address
            for name in NetworkName
            if (address := _sound(Address, _mapping(addresses).get(name)))
        },
        bmc=_bmc((*place, "bmc"), node.get("bmc")),
        computes=COMPUTE in _list(node.get("roles")),
    )


def _bmc(place: Place, bmc: Any) -> BmcFact | None:
    if not isinstance(bmc, dict):
        return None
    given = tuple(kind for kind in PASSWORD_KINDS if bmc.get(kind) is not None)
    usual = REDFISH_PORT if bmc.get("protocol") == REDFISH else BMC_PORT
    port, system = _sound(Port, bmc.get("port")) or usual, _sound(str, bmc.get("system")) or ""
    return BmcFact(place, _sound(Address, bmc.get("address")), given, port, system)


def _files(top: dict[str, Any], folder: Path) -> list[FileFact]:
    candidates: list[tuple[Place, Any, bool]] = [
        (("ssh", "key"), _mapping(top.get("ssh")).get("key"), True),
        (("toolchain", "path"), _mapping(top.get("toolchain")).get("path"), False),
    ]
    for i, node in enumerate(_list(top.get("nodes"))):
        bmc = _mapping(_mapping(node).get("bmc"))
        candidates.append((("nodes", i, "bmc", "password_file"), bmc.get("password_file"), True))
    facts = []
    for place, value, secret in candidates:
        path = _sound(FilePath, value, folder) if value is not None else None
        if path is not None:
            facts.append(FileFact(place, path, _mode(path), secret))
    return facts


def _mode(path: Path) -> int | None:
    try:
        return path.stat().st_mode
    except OSError:
        return None


def _mapping(value: Any) -> dict[str, Any]:
    return value if isinstance(value, dict) else {}


def _list(value: Any) -> list[Any]:
    return value if isinstance(value, list) else []


def _sound(kind: Any, value: Any, folder: Path | None = None) -> Any:
    try:
        return _adapter(kind).validate_python(value, context={"folder": folder})
    except ValidationError:
        return None


@cache
def _adapter(kind: Any) -> TypeAdapter[Any]:
    return TypeAdapter(kind)
