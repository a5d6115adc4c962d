from dataclasses import replace

from bob.keys import EVACUATION_KEY
from bob.operations.duty import Do
from bob.operations.record import Request
from bob.services.duties.evacuation_first import DUTY, LONGEST_SECONDS
from bob.state.view import ComputeHost
from inventory import NetworkName
from tests.unit.services.service_world import World


def deferred(*looks):
    """Whether starts are deferred after each look: (seconds, n4 is gone, its ComputeHost)."""
    world, memory, found = World(), {}, [False]
    for now, gone, host in looks:
        view = replace(world.view(), compute={"n4": host}, starts_deferred=found[-1])
        if gone:
            del view.members[NetworkName.MGMT]["n4"]
        for action in DUTY.decide(view, now, memory):
            if isinstance(action, Do):
                action.act(world.context(Request("deploy", "x")))
        found.append(world.consul.kv.get(EVACUATION_KEY) is not None)
    return found[1:]


def test_starts_wait_from_the_loss_of_a_host_until_its_vms_have_moved():
    assert deferred(
        (0, False, ComputeHost(2)), (5, True, ComputeHost(2)),
        (9, True, ComputeHost(2, "evacuating")), (30, True, ComputeHost(2, "fenced")),
    ) == [False, True, True, False]  # fmt: skip


def test_nothing_waits_for_a_host_without_vms():
    assert deferred((0, True, ComputeHost(0, "fencing", empty=True))) == [False]


def test_a_stuck_evacuation_is_not_waited_for():
    stuck = ComputeHost(2, "evacuating")
    looks = [(now, True, stuck) for now in (0, LONGEST_SECONDS, 2 * LONGEST_SECONDS)]
    assert deferred(*looks) == [True, False, False]
