"""Nova is down or slow, targets die, and VMs find no place."""

from __future__ import annotations

from computeha.evacuation.facts import VmState
from computeha.model import Stage
from tests.sim.computeha.ha_nova import Row
from tests.sim.computeha.ha_run import Run
from tests.sim.computeha.ha_script import SOON, Hands, scenario
from tests.sim.computeha.ha_world import Broken


@scenario(30)
def the_target_dies(run: Run) -> None:
    """It is lost with the VM half started there; then it is proven dead, and the VM goes on."""
    hands = Hands(run)
    run.world.nova.slow = 8.0
    run.world.machines["h1"].returns = False
    run.world.power_off("h1")
    run.until(lambda: any(move.target for move in run.world.nova.moves), 20.0)
    target = run.world.nova.moves[0].target
    run.world.machines[target].returns = False
    run.world.power_off(target)
    run.until(lambda: hands.place("vm1") not in ("", "h1", target), 400.0)
    run.world.power_on("h1")
    run.world.power_on(target)
    hands.settles(500.0)


@scenario(38, 40)
def nova_is_down(run: Run) -> None:
    hands = Hands(run)
    run.world.nova.down = True
    hands.wire("cut", "h1", "storage")
    run.until(lambda: hands.place("vm1") == "", 15.0)
    run.go(60.0)
    run.world.nova.down = False
    run.until(lambda: hands.moved("vm1", "h1"), 20.0)
    hands.mend("h1")
    hands.settles()


@scenario()
def nova_takes_its_time(run: Run) -> None:
    """An evacuation is under way for long: a second one would wreck it."""
    hands = Hands(run)
    run.world.nova.slow = 60.0
    hands.wire("cut", "h1", "storage")
    run.until(lambda: hands.moved("vm1", "h1"), 100.0)
    run.go(60.0)
    hands.mend("h1")
    hands.settles()


@scenario()
def nova_has_lost_services_too(run: Run) -> None:
    """No host takes the VM for long, though all live."""
    hands = Hands(run)
    run.world.nova.queued = 100.0
    hands.wire("cut", "h1", "storage")
    run.until(lambda: hands.moved("vm1", "h1"), 140.0)
    run.world.nova.queued = 0.0
    hands.mend("h1")
    hands.settles()


def _others_take_vms(run: Run, enabled: bool) -> None:
    for host in ("h2", "h3", "h4"):
        run.world.nova.computes[host].enabled = enabled


def _starts_where_it_was(run: Run, refused: float) -> None:
    """`refused`: seconds until no other host has taken it."""
    _others_take_vms(run, False)
    hands, before = Hands(run), len(run.world.nova.moves)
    hands.wire("cut", "h1", "storage")
    run.until(lambda: len(run.world.nova.moves) > before + 1, refused)
    hands.mend("h1")
    run.until(lambda: hands.place("vm1") == "h1", SOON)
    _others_take_vms(run, True)
    hands.settles()


@scenario(36)
def no_other_host_takes_a_vm(run: Run) -> None:
    """It starts where it was, as soon as its host is well: nobody waits for the other for ever."""
    _starts_where_it_was(run, 60.0)


@scenario(36)
def no_other_host_takes_a_vm_of_a_host_that_was_switched_off(run: Run) -> None:
    """Nobody but its BMC switches it on again."""
    run.world.machines["h1"].stuck = True
    _starts_where_it_was(run, 120.0)


@scenario(36)
def a_host_that_no_other_replaces_does_not_return(run: Run) -> None:
    """It is switched off again: that proves its VMs dead, and others have room by now."""
    _others_take_vms(run, False)
    run.hosts["h1"].watchdog = False
    machine = run.world.machines["h1"]
    machine.fed_until, machine.armed = float("inf"), False
    hands = Hands(run)
    machine.stuck = True
    hands.wire("cut", "h1")  # also after its boot
    run.until(lambda: len(run.world.nova.moves) > 1, 120.0)
    run.go(SOON)
    _others_take_vms(run, True)
    run.until(lambda: hands.moved("vm1", "h1"), 2000.0)
    hands.mend("h1")
    hands.settles(900.0)


@scenario(100)
def an_evacuation_fails_in_two_outages(run: Run) -> None:
    """The first outage's attempts must not make a running VM look like a stopped one."""
    _starts_where_it_was(run, 60.0)
    _starts_where_it_was(run, 60.0)


@scenario(44)
def a_vm_cannot_survive(run: Run) -> None:
    run.world.nova.rows["vm1"].unfit = "it has a local disk"
    hands = Hands(run)
    hands.wire("cut", "h1", "storage")
    run.until(lambda: hands.stage("h1") is Stage.FENCED, 30.0)
    hands.mend("h1")
    hands.settles()
    if hands.place("vm1") != "h1":
        raise Broken("its disk is on h1")


@scenario()
def the_source_dies_while_a_vm_moves(run: Run) -> None:
    """It runs at its target already, and Nova does not know."""
    hands = Hands(run)
    hands.wire("cut", "h1", "tenant")
    run.until(lambda: hands.moved("vm1", "h1") and run.world.nova.rows["vm1"].host == "h1", 30.0)
    run.world.machines["h1"].returns = False
    run.world.power_off("h1")
    run.go(120.0)
    hands.mend("h1")
    run.world.power_on("h1")
    run.go(60.0)
    if len(run.world.copies["vm1"]) != 1:
        raise Broken(f"vm1 runs on {run.world.copies['vm1']}")


@scenario()
def nova_answers_late_while_a_vm_arrives(run: Run) -> None:
    """Nova cannot note that it runs, and what the leader knows of the hosts is from before."""
    hands = Hands(run)
    run.world.nova.slow = 5.0
    hands.wire("cut", "h1", "storage")
    run.until(lambda: any(move.target for move in run.world.nova.moves), 30.0)
    run.world.nova.moves[0].spoilt = True
    run.until(lambda: hands.moved("vm1", "h1"), 30.0)
    run.go(0.5)
    run.world.nova.late = 6.0
    run.go(1.0)
    run.world.nova.late = 0.0
    run.go(SOON)
    hands.mend("h1")
    hands.settles(900.0)


@scenario(30)
def a_dead_target_returns_and_reads_its_messages(run: Run) -> None:
    """Nova sent a VM there that runs elsewhere since, which it could not note."""
    hands = Hands(run)
    nova, target = run.world.nova, run.world.machines["h2"]
    nova.down = True
    for host in ("h3", "h4"):
        nova.computes[host].enabled = False
    hands.wire("cut", "h1", "storage")
    run.until(lambda: hands.stage("h1") is Stage.EVACUATING, 20.0)
    target.returns = target.bmc = False
    run.world.power_off("h2")
    nova.down = False
    run.until(lambda: bool(nova.moves), 20.0)
    for host in ("h3", "h4"):
        nova.computes[host].enabled = True
    nova.slow = 3.0
    run.until(lambda: len(nova.moves) > 1 and nova.moves[1].target not in ("", "h2"), 200.0)
    nova.moves[1].spoilt = True
    run.until(lambda: hands.moved("vm1", "h1"), 20.0)
    target.returns = target.bmc = True
    run.world.power_on("h2")
    hands.mend("h1")
    hands.settles(900.0)


@scenario(37)
def one_vm_has_no_other_place(run: Run) -> None:
    """It holds up nobody else, and starts with its own host."""
    run.world.nova.rows["bound"] = Row("bound", "h1", bound=True)
    run.world.copies["bound"] = set()
    run.world.start_vm("bound", "h1")
    hands = Hands(run)
    hands.wire("cut", "h1", "storage")
    run.until(lambda: hands.moved("vm1", "h1"), 20.0)
    hands.mend("h1")
    hands.settles()
    if hands.place("bound") != "h1":
        raise Broken("no other host may take it")


@scenario(39)
def novas_answers_are_lost(run: Run) -> None:
    """What was asked for may be under way: nobody asks a second time."""
    hands = Hands(run)
    run.world.nova.unheard, run.world.nova.slow = True, 10.0
    hands.wire("cut", "h1", "storage")
    run.until(lambda: hands.moved("vm1", "h1"), SOON)
    if len(run.world.nova.moves) != 1:
        raise Broken("vm1 was evacuated more than once")
    run.world.nova.unheard = False
    hands.mend("h1")
    hands.settles()


@scenario(41)
def a_target_forgets_what_it_began(run: Run) -> None:
    """Its nova-compute is restarted, and the record of the evacuation stays open for ever."""
    hands = Hands(run)
    run.world.nova.slow = 15.0
    hands.wire("cut", "h1", "storage")
    run.until(lambda: any(move.target for move in run.world.nova.moves), 20.0)
    run.go(12.0)  # so long, and its host has told which nova-compute it was
    target = run.world.nova.moves[0].target
    run.world.nova.compute_ends(target)
    run.go(1.0)
    run.world.nova.compute_starts(target)
    run.until(lambda: hands.moved("vm1", "h1"), 100.0)
    hands.mend("h1")
    hands.settles()


@scenario(43)
def a_vm_was_off(run: Run) -> None:
    """It moves, and stays off."""
    row = run.world.nova.rows["vm1"]
    row.state = VmState.STOPPED
    run.world.stop_vm("vm1", "h1")
    hands = Hands(run)
    hands.wire("cut", "h1", "storage")
    run.until(lambda: row.host != "h1", 30.0)
    hands.mend("h1")
    run.until(lambda: hands.stage("h1") is Stage.IN_SERVICE, SOON * 2)
    run.go(SOON)
    if hands.place("vm1") or row.state is not VmState.STOPPED:
        raise Broken(f"vm1 runs on {hands.place('vm1')!r}")
