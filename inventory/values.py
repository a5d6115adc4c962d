"""The inventory's value types. Each validates one value and explains errors in plain words.

They are annotated types, so the models, the rules and the JSON Schema share one definition.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path
from typing import Annotated, Any, Literal, TypeVar

from pydantic import (
    AfterValidator,
    BaseModel,
    BeforeValidator,
    ConfigDict,
    Field,
    PlainSerializer,
    PlainValidator,
    ValidationInfo,
    WithJsonSchema,
)

LABEL = r"^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$"
LONGEST_SUFFIX = len("-storage")  # a Consul datacenter is called <cluster>-<network>
CLUSTER_LABEL = rf"^[a-z0-9]([a-z0-9-]{{0,{61 - LONGEST_SUFFIX}}}[a-z0-9])?$"
SHORTEST_PREFIX, LONGEST_PREFIX = 8, 30  # a longer prefix has fewer than two host addresses
SHA256 = r"^[0-9a-f]{64}$"
VERSION = r"^[0-9]+\.[0-9]+\.[0-9]+([-+][0-9A-Za-z.]+)?$"
URL = r"^https?://[^\s/]+(/\S*)?$"
REGISTRY = r"^(https?://)?[A-Za-z0-9.-]+(:[0-9]+)?$"
WATCHDOG = r"^(/dev/[A-Za-z0-9._/-]+|ipmi|none)$"
UNIT = r"^[A-Za-z0-9_:.@-]+$"
HOST_FILE = r"^(/[A-Za-z0-9._/+@-]+|none)$"
DISK = (
    r"^((db:)?/dev/[A-Za-z0-9._/:+@=#-]+"  # a specific device, for data or for the HDDs' DBs
    r"|empty([<>]=[0-9]+(\.[0-9]+)?[GT]B)?"  # all empty disks, optionally filtered by size
    r"|file:[0-9]+GB)$"  # a file on the system disk
)
NIC = r"^[^\s/:]{1,15}$"  # the kernel's rule for interface names
ADDRESS_RANGE = r"^[0-9]{1,3}(\.[0-9]{1,3}){3} *- *([0-9]{1,3}\.){0,3}[0-9]{1,3}$"
MOST_ADDRESSES = 65536  # a longer range is surely a typo

Key = TypeVar("Key")
Value = TypeVar("Value", covariant=True)


class Part(BaseModel):
    """The base model of a section of the YAML file: immutable, and rejects unknown keys."""

    model_config = ConfigDict(frozen=True, extra="forbid", hide_input_in_errors=True)


class FrozenMapping(Mapping[Key, Value]):
    """An immutable mapping that keeps models hashable, copyable and picklable."""

    __slots__ = ("_items",)

    def __init__(self, items: Mapping[Key, Value]) -> None:
        self._items = dict(items)

    def __getitem__(self, key: Key) -> Value:
        return self._items[key]

    def __iter__(self) -> Iterator[Key]:
        return iter(self._items)

    def __len__(self) -> int:
        return len(self._items)

    def __hash__(self) -> int:
        return hash(frozenset(self._items.items()))

    def __repr__(self) -> str:
        return repr(self._items)


@dataclass(frozen=True)
class AddressRange:
    """An inclusive range of IPv4 addresses."""

    first: IPv4Address
    last: IPv4Address

    @classmethod
    def parse(cls, text: str) -> AddressRange:
        """Read 10.0.0.200-10.0.0.249, or 10.0.0.200-249 for short. Raises `ValueError`."""
        if not re.fullmatch(ADDRESS_RANGE, text.strip()):
            raise ValueError(f"{text!r} is not a range; write it like 10.0.0.200-10.0.0.249")
        one, other = (part.strip() for part in text.split("-"))
        missing = 3 - other.count(".")
        try:
            first = IPv4Address(one)
            last = IPv4Address(".".join([*one.split(".")[:missing], other]))
        except ValueError as error:
            raise ValueError(f"{text!r}: {error}") from error
        if first > last:
            raise ValueError(f"{text!r} ends before it starts")
        if int(last) - int(first) >= MOST_ADDRESSES:
            raise ValueError(f"{text!r} has more than {MOST_ADDRESSES} addresses")
        return cls(first, last)

    def __str__(self) -> str:
        return f"{self.first}-{self.last}"

    def __len__(self) -> int:
        return int(self.last) - int(self.first) + 1

    def __contains__(self, address: object) -> bool:
        return isinstance(address, IPv4Address) and self.first <= address <= self.last

    def __iter__(self) -> Iterator[IPv4Address]:
        return (IPv4Address(number) for number in range(int(self.first), int(self.last) + 1))


def _matching(pattern: str, rule: str) -> tuple[AfterValidator, Any]:
    """Return a validator for `pattern`, and a field that adds it to the JSON Schema."""
    compiled = re.compile(pattern.removesuffix("$") + r"\Z")

    def check(value: str) -> str:
        if not compiled.match(value):
            raise ValueError(f"{value!r} is not {rule}")
        return value

    return AfterValidator(check), Field(json_schema_extra={"pattern": pattern})


def _text(value: object) -> object:
    """Reject non-text addresses: a number would silently be converted to an unintended one."""
    if not isinstance(value, str | IPv4Address | IPv4Network):
        raise ValueError(f"{value!r} is not an address; write it like 10.0.0.1")
    return value


def _network(value: object) -> object:
    if not isinstance(value, str):
        return _text(value)
    try:
        network = IPv4Network(value, strict=False)
    except ValueError as error:
        raise ValueError(f"{value!r} is not an IPv4 range; write it like 10.0.0.0/24") from error
    if "/" not in value:
        raise ValueError(
            f"{value!r} has no prefix length; write it like {network.network_address}/24"
        )
    if str(network.network_address) != value.split("/")[0]:
        raise ValueError(f"{value!r} has bits set after the prefix; did you mean {network}?")
    if not SHORTEST_PREFIX <= network.prefixlen <= LONGEST_PREFIX:
        raise ValueError(f"{value!r}: the prefix must be /{SHORTEST_PREFIX} to /{LONGEST_PREFIX}")
    if network.is_loopback or network.is_multicast or network.is_reserved:
        raise ValueError(f"{value!r} is not a unicast range (loopback, multicast, ...)")
    return network


def _source(value: object) -> object:
    """Parse an IPv4 address or a subnet of any size."""
    try:
        return IPv4Network(value) if isinstance(value, str) else _text(value)
    except ValueError as error:
        raise ValueError(
            f"{value!r} is not an IPv4 address or range; write it like 10.0.0.5 or 10.0.0.0/24"
        ) from error


def _number(value: object) -> object:
    """Reject YAML booleans where a number is expected."""
    if isinstance(value, bool):
        raise ValueError(f"{value} is not a number")
    return value


def _address(value: object) -> object:
    try:
        return IPv4Address(value) if isinstance(value, str) else _text(value)
    except ValueError as error:
        raise ValueError(f"{value!r} is not an IPv4 address; write it like 10.0.0.1") from error


def _address_range(value: object) -> AddressRange:
    if isinstance(value, AddressRange):
        return value
    if not isinstance(value, str):
        raise ValueError(f"{value!r} is not a range; write it like 10.0.0.200-10.0.0.249")
    return AddressRange.parse(value)


def _fingerprint(value: object) -> object:
    """Normalise a SHA-256 fingerprint; OpenSSL and browsers add capitals, colons or spaces."""
    digits = re.sub(r"[:\s]", "", value).lower() if isinstance(value, str) else ""
    if not re.fullmatch(SHA256, digits):
        raise ValueError(f"{value!r} is not a SHA-256 fingerprint: 64 hex digits, as text")
    return digits


def _count_or_auto(value: object) -> object:
    if value != "auto" and (type(value) is not int or value < 1):
        raise ValueError(f"{value!r} is neither auto nor a number of at least 1")
    return value


def not_empty(value: object) -> object:
    """Reject an empty list. Unlike `min_length`, this does not count invalid items as absent."""
    if value in ([], ()):
        raise ValueError("must not be empty")
    return value


def _path(value: object, info: ValidationInfo) -> object:
    """Expand `~`, and resolve a relative path against the inventory file's directory."""
    if not isinstance(value, str | Path):
        return value
    if not str(value).strip():
        raise ValueError("an empty path")
    folder = (info.context or {}).get("folder", Path())
    try:
        return str(Path(folder) / Path(value).expanduser())  # a string: JSON has no path type
    except RuntimeError as error:  # ~user without such a user
        raise ValueError(f"{value}: {error}") from error


_check_label, _label_schema = _matching(
    LABEL, "a DNS label: up to 63 characters of a-z, 0-9 and -, with no - at either end"
)
_check_cluster, _cluster_schema = _matching(
    CLUSTER_LABEL,
    f"a DNS label of up to {63 - LONGEST_SUFFIX} characters of a-z, 0-9 and -, with no - at either "
    "end (<name>-storage must be a label too)",
)
_check_sha256, _sha256_schema = _matching(SHA256, "a SHA-256 checksum: 64 hex digits")
_check_version, _version_schema = _matching(VERSION, "a version like 1.22.3")
_check_url, _url_schema = _matching(URL, "an http or https URL")
_check_registry, _registry_schema = _matching(
    REGISTRY, "a registry: write host:port, or https://host:port for one with TLS"
)
_check_watchdog, _watchdog_schema = _matching(
    WATCHDOG, "a watchdog: a device like /dev/watchdog, or ipmi, or none"
)
_check_unit, _unit_schema = _matching(UNIT, "the name of a systemd unit, without .service")
_check_host_file, _host_file_schema = _matching(
    HOST_FILE, "a file on the nodes: write an absolute path, or none"
)

_check_disk, _disk_schema = _matching(
    DISK,
    "a disk: write its path, like /dev/disk/by-id/nvme-… or /dev/nvme1n1, or empty>=1TB for all "
    "empty ones of that size, or file:20GB",
)
_check_nic, _nic_schema = _matching(NIC, "the name of a NIC, like eno2")

Label = Annotated[str, _check_label, _label_schema]
ClusterLabel = Annotated[str, _check_cluster, _cluster_schema]
Sha256 = Annotated[str, _check_sha256, _sha256_schema]
Version = Annotated[str, _check_version, _version_schema]
Url = Annotated[str, _check_url, _url_schema]
Registry = Annotated[str, _check_registry, _registry_schema]
Watchdog = Annotated[str, _check_watchdog, _watchdog_schema]
UnitName = Annotated[str, _check_unit, _unit_schema]
HostFile = Annotated[str, _check_host_file, _host_file_schema]
Address = Annotated[IPv4Address, BeforeValidator(_address)]
Cidr = Annotated[IPv4Network, BeforeValidator(_network)]
Source = Annotated[IPv4Network, BeforeValidator(_source)]
Vlan = Annotated[int, Field(strict=True, ge=1, le=4094)]
Addresses = Annotated[
    AddressRange,
    PlainValidator(_address_range),
    PlainSerializer(str),
    WithJsonSchema({"type": "string", "pattern": ADDRESS_RANGE}),
]
Disk = Annotated[str, _check_disk, _disk_schema]
Nic = Annotated[str, _check_nic, _nic_schema]
FilePath = Annotated[Path, BeforeValidator(_path)]
Port = Annotated[int, Field(strict=True, ge=1, le=65535)]
Count = Annotated[int, Field(strict=True, ge=1)]
CountOrAuto = Annotated[Count | Literal["auto"], BeforeValidator(_count_or_auto)]
Fingerprint = Annotated[str, BeforeValidator(_fingerprint)]
Percent = Annotated[int, Field(strict=True, ge=1, le=100)]
Seconds = Annotated[float, Field(strict=True, gt=0, allow_inf_nan=False)]
Servers = Annotated[Literal[1, 3, 5], BeforeValidator(_number)]
FrozenMap = Annotated[Mapping[Key, Value], AfterValidator(FrozenMapping), PlainSerializer(dict)]
