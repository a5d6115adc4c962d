"""Generates a sandbox's inventory for `bob init`."""

from __future__ import annotations

from typing import Any

import yaml

from bob.sandbox.drives import stable_name
from bob.sandbox.equipment import ADMIN, Equipment
from bob.sandbox.layout import BMC_USER, Layout
from bob.sandbox.node_layout import address
from bob.toolchain import sandbox_versions

_STANDARD = Equipment()
COMPUTE_HA, FIREWALL, VERSIONS = "compute_ha", "firewall", "versions"


def write(layout: Layout, equipment: Equipment = _STANDARD) -> None:
    """Write cluster.yaml atomically, preserving `compute_ha`, `firewall` and `versions`."""
    known = _read(layout)
    if not known and (versions := sandbox_versions()):
        known = {VERSIONS: versions}
    kept = {key: known[key] for key in (COMPUTE_HA, FIREWALL, VERSIONS) if key in known}
    _replace(layout, document(layout, equipment) | kept)


def ask_for_compute_ha(layout: Layout) -> None:
    """Enable compute HA in the inventory, keeping any existing `compute_ha` settings."""
    known = _read(layout)
    if COMPUTE_HA not in known:
        _replace(layout, known | {COMPUTE_HA: {}})


def _read(layout: Layout) -> dict[str, Any]:
    if not layout.inventory.exists():
        return {}
    found: dict[str, Any] = yaml.safe_load(layout.inventory.read_text())
    return found


def _replace(layout: Layout, content: dict[str, Any]) -> None:
    temporary = layout.inventory.with_suffix(".new")
    temporary.write_text(yaml.safe_dump(content, sort_keys=False))
    temporary.rename(layout.inventory)


def document(layout: Layout, equipment: Equipment = _STANDARD) -> dict[str, Any]:
    """Build the inventory. Its paths are relative to the inventory's directory."""

    def inside(path: Any) -> str:
        return str(path.relative_to(layout.dir))

    # Docker on a bare host is unconfigured, so it does not trust a plain HTTP registry.
    registry = {} if equipment.bare else {"registry": layout.registry_address}
    reduced = {
        "servers": 1,
        "single_server": "accept-no-redundancy",
        "free_addresses": f"{layout.shared_address}-{address(layout.slot, 'mgmt', 249)}",
        COMPUTE_HA: {},
    }
    return {
        "cluster": layout.name,
        "size": "small",
        "networks": {network: {"cidr": layout.cidr(network)} for network in equipment.networks},
        "ssh": {
            "user": ADMIN if equipment.sudo else "root",
            "key": inside(layout.ssh_key),
            "known_hosts": inside(layout.known_hosts),
        },
        **registry,
        **(reduced if equipment.reduced else {}),
        "nodes": [
            {
                "name": node.name,
                "zone": node.zone,
                "addresses": {network: node.addresses[network] for network in equipment.networks},
                "bmc": {
                    "address": node.bmc_address,
                    "user": BMC_USER,
                    "password_file": inside(node.bmc_password_file),
                },
                "roles": ["compute"],
                "disks": [stable_name(node.name, drive) for drive in equipment.drives[:1]],
            }
            for node in layout
        ],
    }
