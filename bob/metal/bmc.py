"""A machine's BMC address, and its form in Ironic. Pure."""

from __future__ import annotations

import re
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import IPv4Address
from urllib.parse import unquote, urlsplit

from bob.clients.openstack import Json
from bob.errors import UsageError
from inventory import Cluster

IPMI, REDFISH = "ipmi", "redfish"
PORTS = {IPMI: 623, REDFISH: 443}
SYSTEMS = "/redfish/v1/Systems/"


@dataclass(frozen=True)
class Bmc:
    """A BMC login without its password. `system` selects one machine of a Redfish chassis."""

    protocol: str
    address: str
    port: int
    user: str = ""
    system: str = ""

    def __str__(self) -> str:
        port = "" if self.port == PORTS[self.protocol] else f":{self.port}"
        return f"{self.protocol}://{self.address}{port}/{self.system}".rstrip("/")

    def overlaps(self, other: Bmc) -> bool:
        """Return whether both may control the same machine, also by different protocols."""
        other_port = self.protocol == other.protocol and self.port != other.port
        other_system = self.system and other.system and self.system != other.system
        return self.address == other.address and not (other_port or other_system)

    def node_in(self, cluster: Cluster) -> str:
        """Return the cluster's node that has this BMC in the inventory, or ""."""
        for node in cluster.nodes:
            if (own := node.bmc) and self.overlaps(
                Bmc(own.protocol, str(own.address), own.port, system=own.system or "")
            ):
                return node.name
        return ""

    def driver_info(self, password: str, fingerprint: str, cipher_suite: int | None) -> Json:
        """Return Ironic's `driver_info`."""
        found: Json = {"username": self.user, "password": password}
        if self.protocol == IPMI:
            found |= {"address": self.address, "port": self.port, "cipher_suite": cipher_suite}
        else:
            found |= {
                "address": f"https://{self.address}:{self.port}",
                "system_id": self.system and SYSTEMS + self.system,
                "fingerprint": fingerprint,
            }
        return {f"{self.protocol}_{key}": str(value) for key, value in found.items() if value}


def parse(url: str) -> Bmc:
    """Parse a BMC URL. The `UsageError` omits it, as it may hold a password."""
    with suppress(ValueError, KeyError):
        parts = urlsplit(url.strip())
        default, system = PORTS[parts.scheme], parts.path.removeprefix(SYSTEMS).strip("/")
        pattern = r"[A-Za-z0-9._-]{0,64}" if parts.scheme == REDFISH else ""
        if parts.username and parts.password is None and re.fullmatch(pattern, system):
            address, user = str(IPv4Address(parts.hostname)), unquote(parts.username)
            return Bmc(parts.scheme, address, parts.port or default, user, system)
    raise UsageError(
        "the BMC needs a protocol, a user and an IPv4 address, and no password",
        cure="Write ipmi://USER@ADDRESS or redfish://USER@ADDRESS[/SYSTEM].",
    )


def of_node(node: Json) -> Bmc | None:
    """Return the BMC of an Ironic node, or None if it has no valid one."""
    info = node["driver_info"]
    with suppress(ValueError, KeyError, TypeError):
        if node["driver"] == IPMI:
            return Bmc(IPMI, info["ipmi_address"], int(info.get("ipmi_port") or PORTS[IPMI]))
        url = urlsplit("//" + str(info["redfish_address"]).rpartition("//")[2])
        system = str(info.get("redfish_system_id") or "").removeprefix(SYSTEMS).strip("/")
        return Bmc(REDFISH, url.hostname or "", url.port or PORTS[REDFISH], system=system)
    return None


def parse_hex(text: str, octets: int, what: str) -> bytes:
    """Parse a MAC address or a fingerprint, with any usual separator. Raises `UsageError`."""
    digits = re.sub(r"[:.\s-]", "", text)
    if not re.fullmatch(f"[0-9a-fA-F]{{{2 * octets}}}", digits):
        raise UsageError(f"{text!r} is not {what}", cure=f"Write {2 * octets} hexadecimal digits.")
    return bytes.fromhex(digits)
