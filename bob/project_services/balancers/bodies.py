"""From the options of `bob lb` to the bodies of Octavia's requests. Pure."""

from __future__ import annotations

import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv4Network

from bob.clients.openstack import Json
from bob.errors import UsageError
from bob.project_services.tenant import ipv4, named
from bob.vms.rules import LAST_PORT

ALGORITHMS = {
    "round-robin": "ROUND_ROBIN",
    "least-connections": "LEAST_CONNECTIONS",
    "source": "SOURCE_IP",
}
PROTOCOLS = {"tcp": "TCP", "http": "HTTP", "https": "TERMINATED_HTTPS"}
ENVIRONMENT, PORT_TAG = "bob-env", "bob-port="  # tags of a pool
PATH = re.compile(r"/[\w./~%@:+=&?,;!*()$-]{0,250}", re.ASCII)
HOST = re.compile(r"(\*\.)?[A-Za-z0-9_-]+(\.[A-Za-z0-9_-]+)*")
HTTP_PORTS, TCP_IDLE_MILLISECONDS, MOST_MEMBERS = (80, 8080), 3_600_000, 100


@dataclass(frozen=True)
class Settings:
    """The settings of one port. An empty one means the default, or no change."""

    port: int = 0
    to: str = ""
    member_port: int = 0
    protocol: str = ""
    algorithm: str = ""
    check: str = ""
    max_connections: int | None = None
    source: str = ""
    certificate: bytes = field(default=b"", repr=False)

    @property
    def mode(self) -> str:
        """The protocol of a new port."""
        if self.protocol and bool(self.certificate) != (self.protocol == "https"):
            cure = "Without one, the protocol tcp passes TLS on to the members."
            raise UsageError("a certificate and the protocol https go together", cure=cure)
        plain = "http" if self.port in HTTP_PORTS else "tcp"
        return "https" if self.certificate else self.protocol or plain

    @property
    def target_port(self) -> int:
        """The members' port for a new port."""
        return self.member_port or (80 if self.certificate else self.port)


def targets(text: str) -> list[tuple[str, int]]:
    """Parse a list of VMs and addresses, each with an optional port. Raises `UsageError`."""
    found = []
    for word in filter(None, map(str.strip, text.split(","))):
        parts = re.fullmatch(r"([^:]+)(?::([0-9]{1,5}))?", word)
        if not parts or not 0 < int(parts[2] or 1) <= LAST_PORT:
            raise UsageError(f"{word!r} is not a member", cure="Write web1, web1:8080 or 10.0.0.5.")
        found.append((parts[1], int(parts[2] or 0)))
    if len(found) > MOST_MEMBERS:
        raise UsageError(f"a port can have {MOST_MEMBERS} members")
    return found


def members(
    text: str, port: int, vms: Sequence[Json], ports: Sequence[Json], subnet: str
) -> list[Json]:
    """Resolve members, preferring each VM's NIC on `subnet`. Raises `UsageError`."""
    found = {}
    for name, own_port in targets(text):
        member: Json = {"protocol_port": own_port or port}
        with suppress(ValueError):
            member["address"] = str(IPv4Address(name))
        if "address" not in member:
            vm = named(vms, name, "VM")
            if not (known := [ipv4(each) for each in ports if each["device_id"] == vm["id"]]):
                raise UsageError(f"Neutron knows no address of {name}", cure="Give its address.")
            nic = min(known, key=lambda each: each["subnet_id"] != subnet)
            member |= {"name": vm["name"], "address": nic["ip_address"]}
        found[member["address"], member["protocol_port"]] = member
    return list(found.values())


def monitor(check: str, port: int) -> Json | None:
    """Return the health monitor for `tcp`, `none` or a path. Raises `UsageError`."""
    base = {"type": "TCP", "delay": 2, "timeout": 2, "max_retries": 2, "max_retries_down": 3}
    if check in ("", "tcp", "none"):
        return None if check == "none" else base
    if not PATH.fullmatch(check):
        raise UsageError(
            f"{check!r} is not a check", cure="Write tcp, none, or a path like /health."
        )
    kind = "HTTPS" if port == 443 else "HTTP"
    return base | {"type": kind, "url_path": check, "expected_codes": "200-399"}


def pool(name: str, protocol: str, algorithm: str, port: int, *, follows: bool = False) -> Json:
    """Return a pool without members. It `follows` its project's VMs if that is an environment."""
    return {
        "name": name,
        "protocol": "TCP" if protocol == "tcp" else "HTTP",
        "lb_algorithm": ALGORITHMS[algorithm or "round-robin"],
        "tags": [f"{PORT_TAG}{port}", *[ENVIRONMENT] * follows],
    }


def port_of(known: Json) -> int:
    """Return the members' port that Bob has noted in a pool, or 0."""
    found = (re.fullmatch(f"{PORT_TAG}([0-9]{{1,5}})", each) for each in known["tags"])
    return next((int(each[1]) for each in found if each), 0)


def limits(wanted: Settings) -> Json:
    """Return the listener's fields for the given limits. Raises `UsageError`."""
    found: Json = {}
    if wanted.max_connections is not None:
        found["connection_limit"] = wanted.max_connections or -1
    if words := wanted.source.replace(",", " ").split():
        try:
            found["allowed_cidrs"] = (
                [] if words == ["any"] else sorted({str(IPv4Network(e)) for e in words})
            )
        except ValueError as error:
            raise UsageError(f"--from: {error}", cure="Write any, or like 10.1.0.0/16.") from None
    return found


def listener(wanted: Settings) -> Json:
    """Return a new listener, without its pool and certificate."""
    found = {
        "name": f"port-{wanted.port}",
        "protocol": PROTOCOLS[wanted.mode],
        "protocol_port": wanted.port,
    }
    if wanted.mode == "tcp":  # Octavia's 50 s would end idle database and SSH sessions
        found |= dict.fromkeys(
            ("timeout_client_data", "timeout_member_data"), TCP_IDLE_MILLISECONDS
        )
    else:
        found["insert_headers"] = {"X-Forwarded-For": "true", "X-Forwarded-Proto": "true"}
    return found | limits(wanted)


def rules(host: str, path: str) -> list[Json]:
    """Return the L7 rules of a route. Raises `UsageError`."""
    if (
        not (host or path)
        or not HOST.fullmatch(host or "a")
        or not PATH.fullmatch(path or "/")
        or "?" in path
    ):
        cure = "Like: --host shop.example.org, --host '*.example.org' or --path /api/"
        raise UsageError("a route needs a valid host, path, or both", cure=cure)
    how = "ENDS_WITH" if host.startswith("*") else "EQUAL_TO"
    found = (("HOST_NAME", how, host.removeprefix("*")), ("PATH", "STARTS_WITH", path))
    return [
        {"type": kind, "compare_type": by, "value": value} for kind, by, value in found if value
    ]


def rank(route: str) -> tuple[bool, int, int]:
    """Order routes, which are named HOST/PATH, so that the most specific comes first."""
    host, _, path = route.partition("/")
    return not host or host.startswith("*"), -len(host), -len(path)
