"""Lists Ironic's nodes, and names those that need an operator."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from bob.clients.consul import Consul
from bob.clients.openstack import BARE_METAL, Client, Json
from bob.errors import UsageError
from bob.keys import SERVICES
from bob.metal import bmc
from healthcheck.findings import Finding, Level
from inventory import Cluster

SERVICE, RESOURCE_CLASS = "ironic", "metal"
ENROLL, MANAGEABLE, AVAILABLE, ACTIVE = "enroll", "manageable", "available", "active"
HARDWARE = "bob_hardware"  # in a node's `extra`


@dataclass(frozen=True)
class Machine:
    """An Ironic node. `memory` and `disks` are in bytes; `server` is its id in Nova, if in use."""

    id: str
    name: str
    state: str
    power: str
    bmc: str
    firmware: str
    server: str
    error: str
    model: str = ""
    cores: int = 0
    memory: int = 0
    disks: tuple[int, ...] = ()


def is_deployed(consul: Consul) -> bool:
    """Return whether the cluster has Ironic."""
    return consul.kv.get(SERVICES + SERVICE) is not None


def require(consul: Consul) -> None:
    """Raise `UsageError` unless the cluster has Ironic."""
    if not is_deployed(consul):
        raise UsageError("bare metal is not deployed", cure=f"Run: bob deploy {SERVICE}")


def nodes(api: Client) -> list[Json]:
    """Return Ironic's documents of all nodes."""
    return api.listed(BARE_METAL, "/nodes/detail", "nodes")


def listed(api: Client) -> list[Machine]:
    """List the machines by name."""
    return sorted(map(described, nodes(api)), key=lambda each: each.name)


def find(api: Client, name: str) -> Machine:
    """Return the machine with this name or id. Raises `UsageError`."""
    if "uuid" not in (node := api.find(BARE_METAL, f"/nodes/{name}") or {}):
        raise UsageError(f"there is no machine {name}", cure="See: bob metal ls")
    return described(node)


def described(node: Json) -> Machine:
    """Convert Ironic's document. Pure."""
    hardware = node["extra"].get(HARDWARE, {})
    return Machine(
        node["uuid"],
        node["name"] or node["uuid"],
        node["provision_state"],
        (node["power_state"] or "unknown").removeprefix("power "),
        str(bmc.of_node(node) or ""),
        "bios" if "boot_mode:bios" in str(node["properties"].get("capabilities")) else "uefi",
        node["instance_uuid"] or "",
        node["maintenance_reason"] or node["last_error"] or "",
        **hardware | {"disks": tuple(hardware.get("disks", ()))},
    )


def hardware_of(inventory: Json) -> Json:
    """Summarize the result of an inspection. Pure."""
    vendor, memory = inventory["system_vendor"], inventory["memory"]
    return {
        "model": f"{vendor['manufacturer']} {vendor['product_name']}".strip(),
        "cores": inventory["cpu"]["count"],
        "memory": (memory["physical_mb"] or 0) * 2**20 or memory["total"],
        "disks": [each["size"] for each in inventory["disks"]],
    }


def has_failed(node: Json) -> bool:
    """Return whether the node's last provisioning action failed."""
    return str(node["provision_state"]).endswith(("failed", "error"))


def own_node(node: Json, cluster: Cluster) -> str:
    """Return the cluster's node whose BMC this Ironic node uses, or ""."""
    return found.node_in(cluster) if (found := bmc.of_node(node)) else ""


def findings(known: Iterable[Json], cluster: Cluster) -> Iterator[Finding]:
    """Yield a finding for each machine that needs an operator. Pure."""
    for node in known:
        name = described(node).name
        if own := own_node(node, cluster):
            what, cure = f"it has the BMC of the node {own}", f"Run: bob metal rm {name}"
        elif node["fault"] == "power failure":
            what, cure = "its BMC is not responding", "Check the BMC's cable, address and password."
        elif has_failed(node):
            what = f"its state is {node['provision_state']}"
            cure = f"See why with bob metal ls, then: bob metal release {name}"
        else:
            continue
        yield Finding(Level.WARNING, f"machine {name}", what, cure)
