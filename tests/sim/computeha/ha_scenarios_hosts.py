"""Hosts that are alone, hang, go off and return, with VMs that die or do not."""

from __future__ import annotations

from computeha.leader.situation import Asked
from computeha.model import Isolation, Phase, Stage
from tests.sim.computeha.ha_nova import Row
from tests.sim.computeha.ha_run import Run
from tests.sim.computeha.ha_script import SOON, Hands, scenario
from tests.sim.computeha.ha_world import Broken


@scenario(4)
def a_host_is_alone(run: Run) -> None:
    """It kills its VMs; nobody else starts them before the times say that they are dead."""
    hands = Hands(run)
    hands.isolate("h1")
    run.until(lambda: hands.place("vm1") == "", 15.0)
    took = run.until(lambda: hands.moved("vm1", "h1"), 40.0)
    if took < 5.0:
        raise Broken(f"started elsewhere {took:g} s after the kill")
    hands.mend("h1")
    run.world.machines["h1"].bmc = True
    hands.settles()


@scenario(isolation=Isolation.KEEP)
def a_host_that_keeps_its_vms_is_alone(run: Run) -> None:
    """Time proves nothing, and no order to kill them lies in wait for its return."""
    hands = Hands(run)
    hands.isolate("h1")
    hands.stays(60)
    hands.mend("h1")
    hands.stays(30)
    run.world.machines["h1"].bmc = True
    hands.stays(30)
    hands.settles()


@scenario(5)
def a_host_hangs(run: Run) -> None:
    hands = Hands(run)
    hands.isolate("h1")
    run.world.machines["h1"].daemon.frozen_until = run.world.turns.now + 1000.0
    run.until(lambda: hands.place("vm1") == "", 12.0)  # the watchdog
    run.until(lambda: hands.moved("vm1", "h1"), 40.0)
    hands.mend("h1")
    hands.settles()


@scenario(12)
def without_a_watchdog_time_proves_nothing(run: Run) -> None:
    run.hosts["h1"].watchdog = False
    run.world.machines["h1"].fed_until, run.world.machines["h1"].armed = float("inf"), False
    hands = Hands(run)
    run.world.machines["h1"].daemon.alive = False
    hands.isolate("h1")
    hands.stays(120)
    hands.mend("h1")
    run.world.machines["h1"].bmc = True
    run.start("h1")
    hands.settles()


@scenario(7)
def a_daemon_crashes(run: Run) -> None:
    hands = Hands(run)
    run.world.machines["h1"].daemon.alive = False
    run.go(3.0)
    run.start("h1")
    hands.stays(30)


@scenario(8)
def a_daemon_stands_still(run: Run) -> None:
    hands = Hands(run)
    run.world.machines["h1"].daemon.frozen_until = run.world.turns.now + 1000.0
    run.until(lambda: not run.world.machines["h1"].on, 15.0)
    hands.settles()


@scenario(10)
def vms_cannot_be_killed(run: Run) -> None:
    """No word is said before they are dead: the BMC or the watchdog ends them."""
    hands = Hands(run)
    run.world.machines["h1"].stuck = True
    hands.wire("cut", "h1", "storage")
    run.until(lambda: hands.moved("vm1", "h1"), 40.0)
    hands.mend("h1")
    hands.settles()


@scenario(10)
def vms_cannot_be_killed_and_nobody_is_heard(run: Run) -> None:
    hands = Hands(run)
    run.world.machines["h1"].stuck = True
    hands.isolate("h1")
    run.until(lambda: hands.moved("vm1", "h1"), 60.0)
    hands.mend("h1")
    hands.settles()


@scenario(34)
def the_host_returns_during_its_evacuation(run: Run) -> None:
    hands = Hands(run)
    run.world.nova.slow = 25.0
    run.world.machines["h1"].returns = False
    run.world.power_off("h1")
    run.until(lambda: bool(run.world.nova.moves), 20.0)
    run.world.power_on("h1")
    run.go(20.0)
    if run.hosts["h1"].keeper.state.phase is Phase.OPEN:
        raise Broken("h1 is open while its VMs are on their way")
    hands.settles()


@scenario(35)
def a_quick_reboot(run: Run) -> None:
    hands = Hands(run)
    run.world.power_off("h1")
    run.world.power_on("h1")
    hands.settles()


@scenario()
def a_host_is_lost_right_after_it_was_opened(run: Run) -> None:
    """What was heard of it last is that it is fenced; but it was opened since, and has a new VM."""
    hands = Hands(run)
    run.world.power_off("h1")
    run.until(lambda: hands.moved("vm1", "h1"), 30.0)
    run.world.power_on("h1")
    run.until(lambda: run.hosts["h1"].keeper.state.phase is Phase.OPEN, SOON)
    run.world.nova.rows["new"] = Row("new", "h1")
    run.world.copies["new"] = set()
    run.world.start_vm("new", "h1")
    hands.isolate("h1")
    run.until(lambda: hands.moved("new", "h1"), 100.0)
    hands.mend("h1")
    run.world.machines["h1"].bmc = True
    hands.settles()


@scenario(71)
def three_fences_within_an_hour(run: Run) -> None:
    hands = Hands(run)
    for _ in range(3):
        hands.wire("cut", "h1", "storage")
        run.until(lambda: hands.stage("h1") is Stage.FENCED, 300.0)
        hands.mend("h1")
        run.go(60.0)
    if hands.stage("h1") is not Stage.FENCED:
        raise Broken("a person has to look at it")
    run.world.kv["mgmt"].asked["h1"] = Asked(fence=False, by="ops")
    hands.settles()


@scenario(6)
def a_host_dies_with_its_bmc(run: Run) -> None:
    """That a BMC is silent proves nothing: only time does, since the watchdog was armed."""
    hands = Hands(run)
    machine = run.world.machines["h1"]
    machine.bmc = machine.returns = False
    run.world.power_off("h1")
    run.until(lambda: hands.moved("vm1", "h1"), 40.0)
    machine.bmc = machine.returns = True
    run.world.power_on("h1")
    hands.settles()


@scenario(59)
def a_person_reboots_a_host(run: Run) -> None:
    """It takes its time, and nobody else starts its VMs or switches it on."""
    hands = Hands(run)
    run.world.away["h1"] = run.world.turns.now
    run.go(3.0)
    run.world.machines["h1"].returns = False
    run.world.power_off("h1")
    run.go(100.0)
    if run.world.machines["h1"].on or run.world.nova.moves:
        raise Broken("h1 is in somebody's hands")
    run.world.power_on("h1")
    run.go(20.0)
    del run.world.away["h1"]
    hands.settles()
    if hands.place("vm1") != "h1":
        raise Broken(f"vm1 had to wait for h1, and is on {hands.place('vm1')}")
