"""The options that describe a VLAN for virtual machines, in `bob network add` and `bob init`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from bob.errors import UsageError

if TYPE_CHECKING:
    from inventory.model import VmNetwork


def parse_network(
    name: str,
    vlan: int | None,
    subnet: str | None,
    pool: str | None,
    *,
    dhcp: bool,
    gateway: str | None = None,
    dns: Sequence[str] = (),
    prefix: str = "--",
) -> VmNetwork:
    """Build a VM network from options whose names start with `prefix`. Raises `UsageError`."""
    from pydantic import ValidationError

    from inventory import vm_networks
    from inventory.model import VmNetwork

    if vlan is None or subnet is None:
        raise UsageError(
            f"{prefix}vlan and {prefix}subnet must be used together", cure="Give both."
        )
    if dhcp == (pool is not None):
        raise UsageError(
            f"give either {prefix}range or {prefix}dhcp",
            cure=f"With {prefix}range Bob assigns the addresses; with {prefix}dhcp your DHCP "
            "server does.",
        )
    if dhcp and (gateway or dns):
        raise UsageError(
            "gateway and DNS come from your DHCP server", cure="Leave these options out."
        )
    given = {"name": name, "vlan": vlan, "subnet": subnet, "range": pool, "gateway": gateway}
    try:
        network = VmNetwork.model_validate(given | {"dns": dns})
    except ValidationError as error:
        first = error.errors()[0]
        option = "NAME" if first["loc"][0] == "name" else f"{prefix}{first['loc'][0]}"
        raise UsageError(f"{option}: {first['msg'].removeprefix('Value error, ')}") from None
    for field, reason in vm_networks.faults(network, {}, {}):
        raise UsageError(f"{prefix}{field}: {reason}", cure="Nothing was changed.")
    return network
