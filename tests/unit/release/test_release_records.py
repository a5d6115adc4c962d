"""What the release before wrote down is read as it was meant, and gone on with."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from bob import keys
from bob.agent.work import kinds as tasks
from bob.daemon import codec
from bob.operations.kind import Request, kind_of
from bob.operations.record import Operation
from bob.services.configuration.store import Generation
from bob.services.specs import RecordedSpec
from bob.state.pause import Pause
from bob.state.view import NodeSpec
from computeha.evacuation.facts import Progress
from computeha.host_store import Signer
from computeha.leader.situation import Asked
from computeha.model import Lease, Order, Record, Sighting
from healthcheck import records as health
from tests.unit.release.comparing import lost

RELEASE = Path(__file__).parents[2] / "data" / "release"
KEYS = json.loads((RELEASE / "keys.json").read_text())
MODELS = {
    "bob/nodes/": NodeSpec,
    "bob/services/": RecordedSpec,
    "config/ledger/history/": Generation,
    "bob/pause": Pause,
}
OF_COMPUTE_HA = {
    keys.HA_LEASES: Lease,
    keys.HA_ORDERS: Order,
    keys.HA_SIGHTINGS: Sighting,
    keys.HA_HOSTS: Record,
    keys.HA_EVACUATIONS: Progress,
    keys.HA_ASKED: Asked,
}
OPERATIONS = json.loads((RELEASE / "operations.json").read_text())


@pytest.mark.parametrize("document", OPERATIONS, ids=lambda one: f"{one['kind']} {one['id'][-2:]}")
def test_an_operation_that_is_half_done_goes_on(document: dict[str, Any]) -> None:
    """The engine looks its steps up by their names; new ones may stand between them."""
    operation = Operation.model_validate(document)
    assert lost(document, operation.model_dump(mode="json")) == []
    request = Request(operation.kind, operation.target, operation.params, operation.accepted)
    known = [step.name for step in operation.steps]
    steps = [step.name for step in kind_of(operation.kind).steps(request)]
    assert [name for name in steps if name in known] == known


@pytest.mark.parametrize("key", [key for key in KEYS if key.startswith((*OF_COMPUTE_HA, *MODELS))])
def test_hosts_of_both_releases_understand_each_other(key: str) -> None:
    """They do so for as long as an upgrade takes: each reads what the other wrote last."""
    before = KEYS[key]
    if kind := next((kind for begin, kind in OF_COMPUTE_HA.items() if key.startswith(begin)), None):
        now = json.loads(codec.dump(codec.load(kind, json.dumps(before).encode())))
    else:
        model = next(model for begin, model in MODELS.items() if key.startswith(begin))
        now = model.model_validate(before).model_dump(mode="json")
    assert lost(before, now) == []


def test_every_key_is_where_it_was() -> None:
    known = (*OF_COMPUTE_HA, *MODELS, health.HEALTH, "event ")
    assert [key for key in KEYS if not key.startswith(known)] == []


def test_what_a_node_found_and_an_event_are_read() -> None:
    found = json.dumps(KEYS["health/nodes/n1"]).encode()
    assert health.parse(found) is not None
    assert json.loads(health.dump(health.parse(found))) == KEYS["health/nodes/n1"]
    event = json.dumps(KEYS["event computeha"]).encode()
    assert Signer("made up", "old").read(event, "n1") == 42


def test_an_agent_does_what_a_leader_of_the_release_asks() -> None:
    """While nodes are upgraded one by one, the leader is still the former one."""
    assert {"activate", "configure", "wipe"} <= set(tasks())
