"""Single VMs end while their hosts are in service."""

from __future__ import annotations

from computeha.evacuation.facts import Call, Verb, VmState
from computeha.restart.decide import GIVE_UP_AT, MOVE_AT
from computeha.restart.facts import Recovery
from tests.sim.computeha.ha_run import Run
from tests.sim.computeha.ha_script import SOON, Hands, scenario
from tests.sim.computeha.ha_world import Broken


def _crash(hands: Hands, vm: str = "vm1") -> None:
    hands.world.end_vm(vm, hands.place(vm), crash=True)


def _reaches(run: Run, recovery: Recovery, vm: str = "vm1") -> None:
    records = run.world.kv["mgmt"].crashes
    run.until(lambda: vm in records and records[vm].recovery is recovery, 2 * SOON)


@scenario(81)
def qemu_crashes(run: Run) -> None:
    hands = Hands(run)
    _crash(hands)
    _reaches(run, Recovery.RUNNING)
    hands.stays(60)
    if sum("vm1 starts" in line for line in run.world.told) != 1:
        raise Broken("it was restarted again")


@scenario()
def qemu_dies_again_while_it_starts(run: Run) -> None:
    hands = Hands(run)
    run.world.nova.aborts = 2
    _crash(hands)
    _reaches(run, Recovery.RUNNING)
    hands.stays(60)


@scenario()
def qemu_dies_while_it_starts_with_its_host(run: Run) -> None:
    hands = Hands(run)
    run.world.away["h1"], run.world.nova.aborts = run.world.turns.now, 1
    run.world.reset("h1")
    run.until(lambda: not run.world.nova.aborts, 2 * SOON)
    run.go(5.0)
    hands.settles()


@scenario(82)
def a_vm_is_meant_to_be_off(run: Run) -> None:
    hands, rows = Hands(run), run.world.nova.rows
    run.world.end_vm("vm1", "h1", crash=False)
    rows["vm2"].state, rows["vm2"].stopped_by_user = VmState.STOPPED, True
    rows["vm3"].opted_out = True
    _crash(hands, "vm2")
    _crash(hands, "vm3")
    run.go(300.0)
    if started := [line for line in run.world.told if " starts on " in line]:
        raise Broken(str(started))
    _reaches(run, Recovery.OFF, "vm2")


@scenario(83)
def qemu_keeps_crashing(run: Run) -> None:
    hands = Hands(run)
    for count in range(1, GIVE_UP_AT):
        _crash(hands)
        run.until(lambda: bool(hands.place("vm1")), 2 * SOON)
        run.go(20.0)
        if hands.moved("vm1", "h1") != (count >= MOVE_AT):
            raise Broken(f"it is on {hands.place('vm1')} after {count} crashes")
    _crash(hands)
    _reaches(run, Recovery.FAILED)
    hands.stays(120, host="")
    hands.settles()
    run.until(lambda: not run.world.kv["mgmt"].crashes, SOON)


@scenario()
def a_crashed_vm_is_shelved_by_its_owner(run: Run) -> None:
    """It has no host then, and must not count as down for ever."""
    hands = Hands(run)
    run.world.nova.down = True
    _crash(hands)
    _reaches(run, Recovery.DOWN)
    run.world.away["h1"] = run.world.turns.now
    run.world.nova.rows["vm1"].state, run.world.nova.down = VmState.OTHER, False
    _reaches(run, Recovery.OFF)


@scenario(84)
def qemu_crashes_while_nobody_can_help(run: Run) -> None:
    hands = Hands(run)
    run.world.nova.down = True
    _crash(hands)
    run.go(30.0)
    run.world.power_off(hands.leader())
    run.world.nova.down = False
    if run.world.nova.rows["vm1"].state is not VmState.STOPPED:
        raise Broken("Nova has not noticed")
    _reaches(run, Recovery.RUNNING)


@scenario(85)
def qemu_crashes_during_a_migration(run: Run) -> None:
    hands = Hands(run)
    run.world.nova.do(Call(Verb.MIGRATE, "vm1"))
    run.go(run.chance.uniform(0.0, 4.0))
    _crash(hands)
    _reaches(run, Recovery.RUNNING)
    hands.stays(30, host=run.world.nova.rows["vm1"].host)


@scenario(86)
def qemu_crashes_and_then_its_host(run: Run) -> None:
    hands = Hands(run)
    _crash(hands)
    run.go(run.chance.uniform(0.0, 4.0))
    hands.isolate("h1")
    run.until(lambda: hands.moved("vm1", "h1"), 2 * SOON)
    hands.mend("h1")
    hands.settles()


@scenario(87)
def qemu_crashes_where_nova_does_not_have_it(run: Run) -> None:
    hands = Hands(run)
    run.world.machines["h2"].crashed.add("vm1")
    run.world.stop_vm("vm1", "h1")
    _reaches(run, Recovery.FAILED)
    hands.stays(60, host="")


@scenario()
def a_vm_runs_on_after_its_old_copy_has_crashed(run: Run) -> None:
    """Nova has not noted its migration, and would start it on the source once more."""
    hands = Hands(run)
    _crash(hands)
    run.world.start_vm("vm1", "h2")
    hands.stays(120, host="h2")
