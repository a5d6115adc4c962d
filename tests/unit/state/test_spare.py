"""Whether another host may fail, as `bob status` says it."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

import pytest

from bob.clients.consul import MemberStatus
from bob.state.pause import Pause
from bob.state.status.decide import decide
from bob.state.status.snapshot import OperationLine, Snapshot
from inventory import NetworkName
from tests.unit.state.status_builders import (
    NETWORKS,
    ROBOT,
    SERVERS,
    allocation,
    autopilot,
    consul_view,
    context,
    job,
    members,
    nodes,
    nomad_view,
    raft,
    silent,
    snapshot,
    with_consul,
    with_members,
)

FAILED = MemberStatus.FAILED
ONE_LESS = "and stops if one fails"


def lost(*names: str, **robot: object) -> Snapshot:
    """These hosts have no power."""
    gone = dict.fromkeys(names, FAILED)
    view = nomad_view(nodes=nodes(**dict.fromkeys(names, "down")))
    return replace(
        with_members(**gone),
        nomad=dict.fromkeys(SERVERS, view),
        robot=replace(ROBOT, **robot),  # type: ignore[arg-type]
    )


def holding(places: Mapping[str, tuple[str, ...]], **changes: object) -> Snapshot:
    """Services that may run on certain nodes only, and another demo."""
    return replace(
        snapshot(),
        nomad={name: nomad_view(jobs=(replace(job(), **changes),)) for name in SERVERS},  # type: ignore[arg-type]
        robot=replace(ROBOT, places=places),
    )


REPAIR = OperationLine("01", "replace-server", "n2", "running")
IMPORT = OperationLine("03", "import-vmware", "old", "running", is_task=True)
BROKEN = OperationLine("02", "scale", "demo", "failed", "why")

SENTENCES: list[tuple[str, Snapshot, str, str]] = [
    ("all is well", snapshot(), "any one may fail; not all of rack1 at once", ""),
    ("a client is lost", lost("n4"), "any one may fail; not all of rack1 at once", ""),
    (
        "a server is lost, and a client can take its place",
        lost("n2"),
        f"no other may fail now except n4, n5: the cluster has 2 of 3 servers, {ONE_LESS}",
        "n2 is back, or the robot has promoted another node",
    ),
    (
        "nobody can take its place",
        lost("n2", "n4", "n5"),
        f"no other may fail now: the cluster has 2 of 3 servers, {ONE_LESS}",
        "n2, n4, n5 are back",
    ),
    (
        "the robot rests",
        lost("n2", pause=Pause(who="me")),
        f"no other may fail now except n4, n5: the cluster has 2 of 3 servers, {ONE_LESS}",
        "n2 is back",
    ),
    (
        "the server is being replaced",
        lost("n2", operations=(BROKEN, REPAIR, IMPORT)),
        f"no other may fail now except n4, n5: the cluster has 2 of 3 servers, {ONE_LESS}",
        "replace-server n2 is done",
    ),
    (
        "a server is cut off on one network",
        with_consul(NetworkName.STORAGE, members=members(n3=FAILED)),
        f"no other may fail now except n4, n5: Consul storage has 2 of 3 servers, {ONE_LESS}",
        "n3 is back, or the robot has promoted another node",
    ),
    (
        "a leader finds a server unfit",
        with_consul(NetworkName.MGMT, autopilot=autopilot("n2")),
        f"any one may fail except n1, n3: Consul mgmt has 2 of 3 servers, {ONE_LESS}",
        "",
    ),
    (
        "no leader",
        with_consul(NetworkName.TENANT, raft=raft(leader=None)),
        "none may fail: Consul tenant has no leader",
        "",
    ),
    (
        "the only copy of data",
        holding({"demo": ("n4",)}, desired=1, allocations=(allocation(0),)),
        "any one may fail except n4: demo has its data only on n4",
        "",
    ),
    (
        "data in a group that would lose its majority",
        holding({"demo": ("n3", "n4", "n5")}, desired=3),
        f"any one may fail except n4, n5: demo runs on 2 of 3 nodes, {ONE_LESS}",
        "",
    ),
    (
        "a service that can start elsewhere",
        holding({}, desired=1, allocations=(allocation(0),)),
        "any one may fail; not all of rack1 at once",
        "",
    ),
]


@pytest.mark.parametrize(
    ("seen", "sentence", "until"),
    [row[1:] for row in SENTENCES],
    ids=[row[0] for row in SENTENCES],
)
def test_the_sentence_says_who_may_fail_why_not_and_until_when(
    seen: Snapshot, sentence: str, until: str
) -> None:
    spare = decide(context(), seen, lambda service, count: count // 2 + 1).spare
    assert spare is not None
    assert spare.sentence == sentence + (f" (until {until})" if until else "")


@pytest.mark.parametrize(
    ("running", "least", "needed"), [(1, 0, ()), (1, 1, ("n4",)), (2, 1, ()), (2, 2, ("n4", "n5"))]
)
def test_a_service_says_how_many_of_its_instances_have_to_run(
    running: int, least: int, needed: tuple[str, ...]
) -> None:
    instances = (allocation(0), allocation(1))[:running]
    seen = holding({"demo": ("n3", "n4", "n5")}, desired=3, allocations=instances)
    spare = decide(context(), seen, lambda *_: least).spare
    assert spare is not None and spare.needed == needed


def test_a_cluster_of_one_server_says_so() -> None:
    alone = {net: {"n1": consul_view(net, raft=raft(voters=("n1",)))} for net in NETWORKS}
    seen = replace(snapshot(), consul=alone, nomad={"n1": nomad_view(raft=raft(voters=("n1",)))})
    document = decide(context(), seen).as_json()["spare"]
    assert document["any_one"] is False and document["needed"] == ["n1"]
    assert document["reasons"] == [f"the cluster has one server, {ONE_LESS}"]


def test_what_nobody_can_tell_is_not_told() -> None:
    document = decide(context(), silent(*SERVERS)).as_json()
    assert document["spare"] is None
