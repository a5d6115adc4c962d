"""Renders a proposal as a commented inventory file for the operator to keep and edit."""

from __future__ import annotations

import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from bob import units
from bob.discovery.decide import Proposal
from bob.errors import UsageError
from bob.storage.placement import COPIES
from inventory import Cluster, NetworkName, Ssh, load
from inventory.model import VmNetwork
from inventory.values import AddressRange

TEMPLATE = Path(__file__).with_name("cluster.yaml.j2")
ONE_LINK_SECONDS = 35  # spanning tree blocks a non-edge port for 30 s


def render(
    name: str,
    proposal: Proposal,
    ssh: Ssh,
    free: AddressRange | None,
    versions: Mapping[str, str] | None = None,
    vm_network: VmNetwork | None = None,
) -> str:
    """Render the inventory file. `versions` holds only those that differ from the defaults."""
    from jinja2 import Environment, StrictUndefined

    environment = Environment(
        undefined=StrictUndefined,
        autoescape=False,  # noqa: S701 - no HTML is made here
        trim_blocks=True,
        lstrip_blocks=True,
        keep_trailing_newline=True,
    )
    environment.filters["yaml"] = _scalar
    environment.filters["size"] = units.decimal
    one_link = any(place.one_link for place in proposal.places)
    return environment.from_string(TEMPLATE.read_text(encoding="utf-8")).render(
        name=name,
        proposal=proposal,
        places=proposal.places,
        networks={network.value: str(cidr) for network, cidr in proposal.networks.items()},
        more=[n.value for n in NetworkName if n not in proposal.networks],
        ssh=ssh,
        storage=sum(bool(place.disks) for place in proposal.places) >= COPIES,
        watched=len(proposal.places) > 1
        and all(place.hardware.watchdog for place in proposal.places),
        one_link=0 if proposal.sandbox or not one_link else ONE_LINK_SECONDS,
        free=free,
        vm_network=vm_network,
        versions=versions or {},
    )


def read(text: str) -> Cluster:
    """Parse and fully validate the text of an inventory."""
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder) / "cluster.yaml"
        file.write_text(text, encoding="utf-8")
        return load(file).cluster


def write(path: Path, text: str) -> Cluster:
    """Validate and write the inventory, never overwriting a file. Return the parsed cluster."""
    cluster = read(text)
    try:
        with path.open("x", encoding="utf-8") as file:
            file.write(text)
    except FileExistsError:
        raise UsageError(
            f"{path} was just created by another process; it was not changed",
            cure="Review it, then run the same command again.",
        ) from None
    except OSError as error:
        raise UsageError(
            f"cannot write {path}: {error.strerror}", cure="Choose another file with -f."
        ) from error
    return cluster


def _scalar(value: Any) -> str:
    """Quote a value so that YAML reads it as a string: a host may be named `on` or `007`."""
    import yaml

    text = yaml.safe_dump(str(value), default_flow_style=True, width=10_000, allow_unicode=True)
    return text.removesuffix("\n").removesuffix("\n...")
