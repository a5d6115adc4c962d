"""Rotate the gossip keys: install new ones, make them primary, record them, remove the old ones.

`bob/secret/rotation/gossip` holds the operation id and its keys, so that a new leader continues
with the same keys.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import dataclass, field

from pydantic import SecretStr

from bob.clients.keyring import ConsulKeyring, Keyring, NomadKeyring
from bob.errors import Permanent, Temporary
from bob.keys import ROTATIONS
from bob.members.servers.settle import Refresh
from bob.members.servers.step import LOOK_SECONDS
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.provision.secrets import Secrets, new_gossip_key
from bob.upkeep.rotation.absence import CURE, RETURN_SECONDS, accepted, await_everybody, lacking
from bob.waiting import Deadline, wait_for
from inventory import NetworkName
from inventory.values import FrozenMapping

KEY = f"{ROTATIONS}gossip"
NOMAD = "nomad"


@dataclass(frozen=True)
class Pool:
    """A gossip pool and its new key."""

    name: str
    keyring: Keyring
    wanted: str = field(repr=False)


class MakeKeys(Step[OperationContext]):
    """Generate and store the new keys, once per operation and before any node gets them."""

    name = "make"
    title = "Generate a new gossip key for every network and for Nomad"

    def probe(self, context: OperationContext) -> Probe:
        return DONE if _kept(context) else needed("there are no new keys yet")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        pools = [network.value for network in context.networks] + [NOMAD]
        keys = {pool: new_gossip_key().get_secret_value() for pool in pools}
        document = {"operation": context.operation.id, "keys": keys}
        context.records.put(KEY, json.dumps(document))


class Install(Step[OperationContext]):
    """Install the new keys everywhere. A node without one is cut off once it becomes primary."""

    name = "install"
    title = "Install the new keys on every agent"
    timeout = RETURN_SECONDS

    def probe(self, context: OperationContext) -> Probe:
        """Check for down nodes first, because a keyring lists only the agents that respond."""
        if reason := lacking(context):
            return needed(reason)
        without = [pool.name for pool in _without(context)]
        return needed(f"some agents lack the key of {', '.join(without)}") if without else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        await_everybody(context, deadline)
        for pool in _without(context):
            pool.keyring.install(pool.wanted)


class Use(Step[OperationContext]):
    """Make the new keys primary. The old ones then only decrypt messages in flight."""

    name = "use"
    title = "Make the new keys primary"

    def probe(self, context: OperationContext) -> Probe:
        """Check the primary keys. Nomad does not report its own, so trust the stored secret."""
        told = context.records.secrets().nomad_gossip.get_secret_value()
        for pool in _pools(context):
            uses = pool.keyring.ring().uses(pool.wanted)
            if uses is False or (uses is None and told != pool.wanted):
                return needed(f"{pool.name} uses another key")
        return DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        """Switch every pool, then update the secrets, which marks the switch as complete."""
        pools = _pools(context)
        for pool in pools:
            if not pool.keyring.ring().has(pool.wanted):
                raise Temporary(f"some agents lack the key of {pool.name}")
            pool.keyring.use(pool.wanted)
        keys = {pool.name: SecretStr(pool.wanted) for pool in pools}
        context.records.change_secrets(lambda known: _with_keys(known, keys))

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        """Switch back to the stored keys. New nodes get those, and could not join otherwise."""
        secrets = context.records.secrets()
        told = {network.value: key for network, key in secrets.consul_gossip.items()}
        told[NOMAD] = secrets.nomad_gossip
        for name, keyring in _keyrings(context):
            key = told[name].get_secret_value()
            if not keyring.ring().uses(key):
                keyring.use(key)


class WriteKeys(Refresh):
    """Write the keys to the configuration, for agents that lose their data and its keyring."""

    title = "Write the new keys to every node's configuration"


class RemoveOld(Step[OperationContext]):
    """Remove the old keys, so that they can no longer be used to read or send gossip.

    A node that was down during the switch has the new keys but still encrypts with an old one. The
    switch is repeated once it has rejoined its pool, which happens some time after its host is up.
    """

    name = "remove"
    title = "Remove the old keys"
    timeout = RETURN_SECONDS

    def probe(self, context: OperationContext) -> Probe:
        left = [p.name for p in _pools(context) if p.keyring.ring().others(p.wanted)]
        return needed(f"{', '.join(left)} has old keys") if left else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        await_everybody(context, deadline)
        pools, members = _pools(context), _members(context)
        wait_for(
            lambda: all(pool.keyring.ring().nodes >= members[pool.name] for pool in pools),
            what="every agent in its pool",
            deadline=deadline,
            interval=LOOK_SECONDS,
            cure=CURE,
        )
        for pool in pools:
            ring = pool.keyring.ring()
            if not ring.uses(pool.wanted):
                pool.keyring.use(pool.wanted)
            for old in ring.others(pool.wanted):
                pool.keyring.remove(old)


STEPS = (MakeKeys(), Install(), Use(), WriteKeys(""), RemoveOld())


def _kept(context: OperationContext) -> dict[str, str]:
    """Return this operation's new keys by pool, or an empty dict before they are generated."""
    entry = context.consul.kv.get(KEY)
    document = entry.json() if entry else {}
    keys: dict[str, str] = document.get("keys", {})
    return keys if document.get("operation") == context.operation.id else {}


def _pools(context: OperationContext) -> list[Pool]:
    keys = _kept(context)
    if not keys:
        raise Permanent(f"{KEY} was replaced by another operation", cure="Rotate again.")
    return [Pool(name, keyring, keys[name]) for name, keyring in _keyrings(context)]


def _without(context: OperationContext) -> list[Pool]:
    """Return the pools in which an expected member is missing or lacks the new key."""
    members = _members(context)

    def has(pool: Pool) -> bool:
        ring = pool.keyring.ring()
        return ring.has(pool.wanted) and ring.nodes >= members[pool.name]

    return [pool for pool in _pools(context) if not has(pool)]


def _members(context: OperationContext) -> dict[str, int]:
    """Return how many agents must be in each pool: none if absent nodes were accepted.

    An agent that has just started is not in its pool yet, although its host is up.
    """
    if accepted(context):
        return dict.fromkeys(_kept(context), 0)
    view = context.view()
    return {pool: len(view.servers if pool == NOMAD else view.specs) for pool in _kept(context)}


def _keyrings(context: OperationContext) -> Iterator[tuple[str, Keyring]]:
    for network, consul in context.networks.items():
        yield network.value, ConsulKeyring(consul.http)
    yield NOMAD, NomadKeyring(context.nomad.http)


def _with_keys(known: Secrets, keys: dict[str, SecretStr]) -> Secrets:
    networks = {NetworkName(name): key for name, key in keys.items() if name != NOMAD}
    return known.model_copy(
        update={"consul_gossip": FrozenMapping(networks), "nomad_gossip": keys[NOMAD]}
    )
