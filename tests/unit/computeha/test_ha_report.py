"""What people and programs read of the leader's judgement."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from bob.daemon.check import CRITICAL, PASSING, WARNING
from computeha.config import Action
from computeha.evacuation.facts import HostFacts, Progress, Vm, VmState
from computeha.leader.network_state import Heard
from computeha.leader.situation import HostState, Situation
from computeha.model import UNSEEN, Isolation, Lease, Link, Phase, Record, Stage, Times
from computeha.report import LIMIT, Known, calm, document, said, samples

NETWORKS = ("mgmt", "storage", "tenant")
VMS = ("a", "b", "", UNSEEN)
LEASE = Lease("h1", "1-a", 1, Phase.OPEN, 3, Times(), True, Isolation.FENCE, vms=VMS)
LOST = HostState(
    Action.FENCE, "most servers have lost h2 on storage", False, 5.0,
    (Link.UP, Link.DOWN, Link.UP),
)  # fmt: skip
RECORD = Record("h2", Stage.EVACUATING, 7, "1-a", 2, "storage is lost", "its BMC says off", at=9.0)
MOVING = Situation(RECORD, LOST, 1.0, Heard(replace(LEASE, node="h2"), 1.0))
FACTS = HostFacts(None, (Vm("2", "web2", VmState.ACTIVE), Vm("1", "web1", VmState.ACTIVE)))
PROGRESS = Progress(
    "h2", 7, left={"3": "gpu1: has a local disk"}, said="2 VMs are still to start", boot_id="1-a"
)


def known(**changes: object) -> Known:
    cases = {"h1": calm(Record("h1"), LEASE, NETWORKS), "h2": MOVING}
    told = Known("s1", NETWORKS, cases, {"h2": PROGRESS}, {"h2": FACTS}, {"h1": ""})
    return replace(told, **changes)  # type: ignore[arg-type]


def test_the_document_has_what_is_known_of_each_host() -> None:
    found = json.loads(json.dumps(document(known(missing=("no login",)))))
    assert (found["leader"], found["missing"]) == ("s1", ["no login"])
    well, lost = found["hosts"]["h1"], found["hosts"]["h2"]
    assert (well["action"], well["phase"]) == ("none", "open")
    assert (well["vms"], well["armed"], well["bmc"], well["moving"]) == (3, True, "own", [])
    assert well["networks"] == {"mgmt": "up", "storage": "up", "tenant": "up"}
    assert lost["networks"]["storage"] == "down"
    assert "attention" not in well
    assert lost["attention"]["level"] == "warning" and RECORD.proof in lost["attention"]["why"]
    assert (lost["why"], lost["certain"]) == (LOST.why, False)
    assert (lost["moving"], lost["left"]) == (["web1", "web2"], ["gpu1: has a local disk"])
    assert (lost["nova"], lost["bmc"]) == (PROGRESS.said, "none")


def test_a_host_that_nothing_could_prove_dead_needs_a_person() -> None:
    """Its VMs would stay down, and it looks well until then."""
    unarmed = calm(Record("h1"), replace(LEASE, armed=False), NETWORKS)
    bare = known(situations={"h1": unarmed}, bmcs={})
    assert said(bare).status == WARNING
    assert "no watchdog is armed, no BMC" in said(bare).sentence
    assert said(replace(bare, bmcs={"h1": ""})).status == PASSING
    idle = calm(Record("h1"), replace(LEASE, armed=False, vms=()), NETWORKS)
    assert said(replace(bare, situations={"h1": idle})).status == PASSING


@pytest.mark.parametrize(("on_ceph", "status"), [(VMS, PASSING), (VMS[:1], WARNING)])
def test_ceph_can_stand_in_for_a_host_whose_vms_write_to_nothing_else(
    on_ceph: tuple[str, ...], status: str
) -> None:
    lease = replace(LEASE, armed=False, ceph_vms=on_ceph, ceph_addresses=("10.0.0.1",))
    bare = known(situations={"h1": calm(Record("h1"), lease, NETWORKS)}, bmcs={}, ceph=True)
    assert said(bare).status == status
    assert said(replace(bare, ceph=False)).status == WARNING


def test_a_host_that_was_never_heard_is_told_too() -> None:
    silent = calm(Record("h1"), None, NETWORKS)
    assert document(known(situations={"h1": silent}))["hosts"]["h1"]["phase"] == "never heard"


def test_what_was_asked_of_nova_for_an_earlier_order_is_over() -> None:
    old = document(known(progress={"h2": replace(PROGRESS, number=6)}))["hosts"]["h2"]
    assert (old["nova"], old["left"]) == ("", [])


@pytest.mark.parametrize(
    ("case", "status"),
    [
        (calm(Record("h"), LEASE, NETWORKS), PASSING),
        (MOVING, WARNING),
        (replace(MOVING, record=Record("h")), WARNING),
        (replace(MOVING, record=Record("h"), away=True), PASSING),
        (replace(MOVING, record=Record("h", held="2 of 4 hosts are lost")), CRITICAL),
        (replace(MOVING, record=replace(RECORD, stage=Stage.FENCING, held="no proof")), CRITICAL),
        (replace(MOVING, record=replace(RECORD, stage=Stage.FENCED, held="not well")), WARNING),
    ],
)
def test_the_check_is_as_bad_as_the_worst_host(case: Situation, status: str) -> None:
    cases = {"h1": calm(Record("h1"), LEASE, NETWORKS), "h": case}
    assert said(known(situations=cases)).status == status


def test_the_sentence_says_what_a_person_should_know() -> None:
    assert said(known(situations={"h1": calm(Record("h1"), LEASE, NETWORKS)})).sentence == (
        "all compute hosts are healthy"
    )
    lines = said(known(missing=("no credentials are stored",))).sentence.splitlines()
    assert lines[:2] == ["1 of 2 hosts need attention", "no credentials are stored"]
    assert lines[2].split() == ["HOST", "STAGE", "NETWORKS", "STATUS"]
    assert lines[3] == (
        "h2    evacuating  up down up  storage is lost; its BMC says off; 2 VMs are still to start"
    )
    assert len(lines) == 4


def test_what_is_missing_is_a_warning_though_all_hosts_are_well() -> None:
    assert said(known(situations={}, missing=("no login is stored",))).status == WARNING


def test_a_long_table_is_cut_where_consul_would() -> None:
    cases = {f"h{number}": MOVING for number in range(300)}
    text = said(known(situations=cases)).sentence
    assert len(text.encode()) <= LIMIT
    assert text.splitlines()[0] == "300 of 300 hosts need attention"
    assert text.splitlines()[-1].startswith("... and ")


def test_numbers() -> None:
    found = {(sample.name, *sample.labels.values()): sample.value for sample in samples(known())}
    assert found["computeha_hosts", "in service"] == found["computeha_hosts", "evacuating"] == 1
    assert found["computeha_links", "storage", "down"] == 1
    assert found["computeha_links", "mgmt", "up"] == 2
    assert (found["computeha_vms_to_move",], found["computeha_held_hosts",]) == (2, 0)
