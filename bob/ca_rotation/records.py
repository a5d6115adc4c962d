"""The CAs, their successors and the progress of a rotation, in Consul."""

from __future__ import annotations

import json
from datetime import datetime

from bob.errors import Temporary
from bob.keys import AGENT_CAS, CA_CERTIFICATES, CA_KEYS, HA_NOVA_LOGIN_KEY, NEXT_CAS
from bob.operations.step import LeaderContext
from bob.provision import ca_bundles
from bob.provision.certificates import KeyPair
from bob.services.tls.endpoint import INTERNAL_CA
from bob.state.routines import Routine

NAME = "ca"
AGENTS = "agents/"  # prefix of "consul" and "nomad", to avoid clashes with service CA names


class Rotation(Routine):
    """The progress of a CA rotation.

    `stage` is the stage of the stored CAs, and `done` lists the stages that are fully rolled out.
    Both are empty between rotations. `finished_by` is the operation that completed the last
    rotation.
    """

    stage: str = ""
    done: tuple[str, ...] = ()
    finished_by: str = ""


def current(context: LeaderContext) -> dict[str, KeyPair]:
    """Return all CAs by name."""
    agents = vars(context.records.authorities())
    return {AGENTS + name: ca for name, ca in agents.items()} | _pairs(context, CA_KEYS)


def create_successors(context: LeaderContext, now: datetime) -> None:
    """Create missing successor CAs, and replace outdated ones left by a restored backup."""
    known = _pairs(context, NEXT_CAS)
    for name, ca in current(context).items():
        if name not in known or not ca_bundles.is_ahead(known[name].certificate, ca.certificate):
            new = ca_bundles.successor(ca, now, same_name=name == INTERNAL_CA)  # see `ca_name`
            context.records.put(NEXT_CAS + name, new.bundle())


def advance(context: LeaderContext, stage: str) -> None:
    """Move every CA that has a successor to this stage."""
    successors = _pairs(context, NEXT_CAS)
    for name, ca in current(context).items():
        if name in successors and (new := ca_bundles.at_stage(stage, ca, successors[name])) != ca:
            _replace(context, name, ca, new)
    Rotation.change(context.records, NAME, lambda _: {"stage": stage})


def complete(context: LeaderContext, stage: str, operation: str) -> None:
    """Record that this stage has been rolled out to all nodes and services."""
    if stage == ca_bundles.RETIRE:
        context.records.delete_tree(NEXT_CAS)
        Rotation.change(context.records, NAME, lambda _: vars(Rotation(finished_by=operation)))
    else:
        Rotation.change(context.records, NAME, lambda known: {"done": (*known.done, stage)})


def _replace(context: LeaderContext, name: str, old: KeyPair, new: KeyPair) -> None:
    """Write a CA and its copies in one transaction."""
    txn = context.consul.txn()
    if name.startswith(AGENTS):
        prefix = AGENT_CAS[name.removeprefix(AGENTS)]
        txn.set(f"{prefix}.pem", new.certificate).set(f"{prefix}-key.pem", new.key)
    else:
        txn.set(CA_KEYS + name, new.bundle()).set(CA_CERTIFICATES + name, new.certificate)
    login, before = context.consul.kv.get(HA_NOVA_LOGIN_KEY), old.certificate.decode()
    if login and before in (trusted := login.json().get("ca", "")):
        changed = login.json() | {"ca": trusted.replace(before, new.certificate.decode())}
        txn.cas(login.key, json.dumps(changed, indent=2), login.modify_index)
    if not context.leader.commit(txn).ok:
        raise Temporary(f"{HA_NOVA_LOGIN_KEY} was changed concurrently")


def _pairs(context: LeaderContext, prefix: str) -> dict[str, KeyPair]:
    return {
        entry.key.removeprefix(prefix): KeyPair.from_bundle(entry.value.decode())
        for entry in context.consul.kv.list(prefix)
    }
