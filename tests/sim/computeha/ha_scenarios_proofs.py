"""What looks like a proof that VMs are dead, and is none; what is read late, or a second time."""

from __future__ import annotations

from computeha.model import Stage
from tests.sim.computeha.ha_nova import Row
from tests.sim.computeha.ha_run import Run
from tests.sim.computeha.ha_script import Hands, scenario
from tests.sim.computeha.ha_wires import NETWORKS


@scenario(13)
def a_bmc_said_off_long_ago(run: Run) -> None:
    hands = Hands(run)
    run.world.power_off("h1")
    run.until(lambda: hands.moved("vm1", "h1"), 30.0)
    run.world.machines["h1"].bmc = False
    run.world.power_on("h1")
    hands.settles()
    run.go(200.0)
    run.world.nova.rows["new"] = Row("new", "h1")
    run.world.copies["new"] = set()
    run.world.start_vm("new", "h1")
    run.world.machines["h1"].stuck = True
    hands.isolate("h1")
    run.until(lambda: hands.moved("new", "h1"), 60.0)
    hands.mend("h1")
    run.world.machines["h1"].bmc = True
    hands.settles()


@scenario()
def the_bmc_is_that_of_another_host(run: Run) -> None:
    """That one is off, and the VMs of ours go on until the watchdog ends them."""
    hands = Hands(run)
    machine = run.world.machines["h1"]
    machine.swapped = machine.stuck = True
    hands.wire("cut", "h1")
    run.until(lambda: hands.moved("vm1", "h1"), 60.0)
    hands.mend("h1")
    machine.swapped = False
    hands.settles()


@scenario(13)
def a_bmc_says_done_and_does_nothing(run: Run) -> None:
    """Only a host that is seen off is dead; without a watchdog nothing else could show it."""
    run.hosts["h1"].watchdog = False
    machine = run.world.machines["h1"]
    machine.fed_until, machine.armed = float("inf"), False
    hands = Hands(run)
    machine.stuck, machine.obeys = True, False
    hands.wire("cut", "h1")
    hands.stays(100)
    machine.obeys = True
    run.until(lambda: hands.moved("vm1", "h1"), 20.0)
    hands.mend("h1")
    hands.settles()


@scenario()
def a_vm_starts_by_itself_at_a_boot(run: Run) -> None:
    """Something has started it before computeha could look, and it hangs."""
    hands = Hands(run)
    machine = run.world.machines["h1"]
    machine.bmc = machine.returns = False
    run.world.power_off("h1")
    run.until(lambda: hands.stage("h1") is Stage.FENCING, 20.0)
    run.world.power_on("h1")
    run.world.start_vm("vm1", "h1")
    machine.stuck = machine.returns = True
    run.until(lambda: hands.moved("vm1", "h1"), 100.0)
    machine.bmc = True
    hands.settles()


@scenario(56)
def an_answer_is_read_late(run: Run) -> None:
    """A daemon stands still while it renews: its lease counts from before that."""
    hands = Hands(run)
    machine = run.world.machines["h1"]
    machine.lag = 0.9
    run.go(run.chance.uniform(3.0, 5.0))
    machine.daemon.frozen_until = run.world.turns.now + 8.5
    machine.stuck = True
    hands.isolate("h1")
    run.until(lambda: hands.moved("vm1", "h1"), 60.0)
    machine.lag, machine.bmc = 0.0, True
    hands.mend("h1")
    hands.settles()


@scenario(50)
def an_old_order_awaits_a_restarted_daemon(run: Run) -> None:
    """It was obeyed in this boot, and a later one has opened the host."""
    hands = Hands(run)
    hands.wire("cut", "h1", "storage")
    run.until(lambda: hands.moved("vm1", "h1"), 20.0)
    old = run.world.kv["mgmt"].orders["h1"]
    hands.mend("h1")
    hands.settles()
    run.world.nova.rows["new"] = Row("new", "h1")
    run.world.copies["new"] = set()
    run.world.start_vm("new", "h1")
    for name in NETWORKS:
        run.world.kv[name].orders["h1"] = old
    run.world.machines["h1"].daemon.alive = False
    run.start("h1")
    hands.stays(20, "new", "h1")
