"""What Nova's records mean for VMs that have to move."""

from __future__ import annotations

from typing import Any

import pytest

from computeha.evacuation import nova
from computeha.evacuation.facts import Move, MoveState, VmState
from tests.fakes.fake_nova_api import a_migration, a_server


@pytest.mark.parametrize(
    ("state", "read"),
    [
        ("active", VmState.ACTIVE), ("stopped", VmState.STOPPED), ("error", VmState.ERROR),
        ("paused", VmState.PAUSED), ("rescued", VmState.RESCUED), ("suspended", VmState.OTHER),
        ("shelved", VmState.OTHER), ("building", VmState.OTHER),
    ],
)  # fmt: skip
def test_states_of_vms(state: str, read: VmState) -> None:
    assert nova.read_vm(a_server("web", "n1", state), shared_disks=True).state is read


FLAVOR = a_server("web", "n1")["flavor"]
ON_THE_HOST = "it has a local disk"


@pytest.mark.parametrize(
    ("changed", "shared", "unfit"),
    [
        ({}, False, ""),
        ({"image": {"id": "debian"}}, False, ON_THE_HOST),
        ({"image": {"id": "debian"}}, True, ""),
        ({"flavor": FLAVOR | {"ephemeral": 20}}, False, ON_THE_HOST),
        ({"flavor": FLAVOR | {"ephemeral": 20}}, True, ""),
        ({"flavor": FLAVOR | {"extra_specs": {"hw:tpm_version": "2.0"}}}, True, "TPM"),
        ({"metadata": {"ha": "off"}}, True, "opts out of HA"),
        ({"metadata": {"HA_Enabled": "False"}}, True, "opts out of HA"),
        ({"metadata": {"HA_Enabled": "true", "ha": "on"}}, True, ""),
    ],
)
def test_who_would_not_survive_an_evacuation(
    changed: dict[str, Any], shared: bool, unfit: str
) -> None:
    found = nova.read_vm(a_server("web", "n1", **changed), shared_disks=shared).unfit
    assert (unfit in found) if unfit else found == ""


@pytest.mark.parametrize(
    ("text", "number"), [("7", 7), ("-1", -1), ("", 0), ("high", 0), ("1.5", 0), ("--5", 0)]
)
def test_priorities(text: str, number: int) -> None:
    record = a_server("web", "n1", metadata={"ha_priority": text})
    assert nova.read_vm(record, shared_disks=True).priority == number


@pytest.mark.parametrize(
    ("kind", "status", "state"),
    [
        ("evacuation", "accepted", MoveState.UNDER_WAY),
        ("evacuation", "pre-migrating", MoveState.UNDER_WAY),
        ("evacuation", "done", MoveState.DONE),
        ("evacuation", "completed", MoveState.OVER),
        ("evacuation", "failed", MoveState.FAILED),
        ("evacuation", "error", MoveState.FAILED),
        ("live-migration", "queued", MoveState.UNDER_WAY),
        ("live-migration", "preparing", MoveState.UNDER_WAY),
        ("live-migration", "running", MoveState.UNDER_WAY),
        ("live-migration", "post-migrating", MoveState.UNDER_WAY),
        ("live-migration", "completed", MoveState.OVER),
        ("live-migration", "cancelled", MoveState.FAILED),
    ],
)
def test_states_of_moves(kind: str, status: str, state: MoveState) -> None:
    found = nova.read_move(a_migration(4, "id-web", "n1", "n2.lab.test", kind, status))
    assert found == Move(4, "id-web", kind == "live-migration", "n2", state)


def test_a_move_has_no_target_before_one_is_chosen() -> None:
    found = nova.read_move(a_migration(4, "id-web", "n1", None, "evacuation", "accepted"))
    assert found is not None
    assert found.target == ""


def test_what_owners_do_with_their_vms_is_no_move() -> None:
    assert nova.read_move(a_migration(4, "id-web", "n1", "n2", "resize", "finished")) is None
