"""Rotation of the tokens that agents and operators use. Pure, apart from randomness.

Management tokens are not rotated. They are the access of last resort, and Consul servers recreate
theirs from their configuration whenever it is missing.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from pydantic import SecretStr

from bob.provision.access import consul_access
from bob.provision.secrets import Secrets
from inventory.model import Cluster
from inventory.names import NetworkName
from inventory.values import FrozenMapping

PEOPLE = ("operator", "requests")  # descriptions of the tokens kept on workstations
REMEMBERED = 3  # how many past generations to search for tokens to revoke


def renewed(known: Secrets, make: Callable[[], SecretStr]) -> Secrets:
    """Return a copy of the secrets with new tokens and the next generation number."""
    agents = {
        node: FrozenMapping({network: make() for network in tokens})
        for node, tokens in known.consul_agents.items()
    }
    return known.model_copy(
        update={
            "generation": known.generation + 1,
            "consul_agents": FrozenMapping(agents),
            "nomad_agents": FrozenMapping({node: make() for node in known.nomad_agents}),
            "bob_agents": FrozenMapping({node: make() for node in known.bob_agents}),
            "healthchecks": FrozenMapping({node: make() for node in known.healthchecks}),
            "compute_ha": FrozenMapping({node: make() for node in known.compute_ha}),
            "compute_ha_events": make() if known.compute_ha_events else None,
            "robot": FrozenMapping({network: make() for network in known.robot}),
            "dns": make(),
            "operator": make(),
            "requests": make(),
        }
    )


def outdated_accessors(
    cluster: Cluster,
    network: NetworkName,
    servers: Sequence[str],
    known: Secrets,
    *,
    people: bool,
    remembered: int = REMEMBERED,
) -> frozenset[str]:
    """Return the accessor ids of tokens from the previous `remembered` generations.

    `people` selects the operators' tokens; otherwise those of the agents and the robot.
    """
    first = max(0, known.generation - remembered)
    return frozenset(
        token.accessor_id
        for generation in range(first, known.generation)
        for token in consul_access(
            cluster, network, servers, known.model_copy(update={"generation": generation})
        ).tokens
        if (token.description in PEOPLE) is people
    )
