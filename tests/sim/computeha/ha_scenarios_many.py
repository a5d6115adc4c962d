"""Many fail at once: a rack, a switch, the servers, the power. Hands off is often best."""

from __future__ import annotations

from collections.abc import Callable

from computeha.model import Stage
from tests.sim.computeha.ha_run import Run
from tests.sim.computeha.ha_script import Hands, scenario
from tests.sim.computeha.ha_wires import Wire
from tests.sim.computeha.ha_world import Broken


@scenario(26)
def half_of_the_cloud_is_lost(run: Run) -> None:
    """It fences itself, nobody starts its VMs elsewhere, and they start where they were."""
    hands = Hands(run)
    for host in ("h1", "h2"):
        hands.isolate(host)
    run.go(60.0)
    if any(hands.place(vm) for vm in ("vm1", "vm2")):
        raise Broken("hands off was not kept")
    for host in ("h1", "h2"):
        hands.mend(host)
    hands.settles()
    if (hands.place("vm1"), hands.place("vm2")) != ("h1", "h2"):
        raise Broken("the VMs had to start where they were")


@scenario(29)
def a_second_host_is_lost(run: Run) -> None:
    hands = Hands(run)
    run.world.nova.slow = 3.0
    run.world.machines["h1"].returns = run.world.machines["h2"].returns = False
    run.world.power_off("h1")
    run.until(lambda: hands.stage("h1") is Stage.EVACUATING, 20.0)
    run.world.power_off("h2")
    run.until(lambda: hands.moved("vm1", "h1"), 100.0)  # Nova may have sent it to h2
    if hands.stage("h2") is not Stage.IN_SERVICE or hands.place("vm2"):
        raise Broken(f"h2 is {hands.stage('h2')}")
    run.until(lambda: hands.moved("vm2", "h2"), 300.0)
    run.world.power_on("h1")
    run.world.power_on("h2")
    hands.settles()


@scenario(27)
def the_storage_switch_is_dead(run: Run) -> None:
    hands = Hands(run)

    def turn(dead: bool) -> Callable[[Wire], None]:
        return lambda wire: setattr(wire, "dead", dead)

    run.world.rewire(turn(True), "storage")
    hands.stays(60)
    run.world.rewire(turn(False), "storage")
    hands.stays(30)


@scenario(18)
def mgmt_has_no_quorum(run: Run) -> None:
    hands = Hands(run)
    for server in ("s1", "s2"):
        hands.wire("cut", server, "mgmt")
    hands.wire("cut", "h1", "storage")
    hands.stays(40)
    for machine in ("s1", "s2", "h1"):
        hands.mend(machine)
    hands.settles()


@scenario(19)
def no_network_has_a_quorum(run: Run) -> None:
    """Nobody leads, so nobody is fenced; hosts are on their own, and start their VMs again."""
    hands = Hands(run)

    def turn(wire: Wire, dead: bool) -> None:
        wire.dead = dead

    run.world.rewire(lambda wire: turn(wire, True))
    run.go(60.0)
    run.world.rewire(lambda wire: turn(wire, False))
    hands.settles()
    if run.fences or run.world.nova.moves:
        raise Broken("a host was fenced though all had the same trouble")


@scenario(28)
def a_rack_is_cut_off(run: Run) -> None:
    """Its machines hear each other, and a server is among them: that does not save the host."""
    hands = Hands(run)
    rack = ("h1", "s3")
    others = [name for name in run.world.machines if name not in rack]
    pairs = {frozenset((one, other)) for one in rack for other in others}
    run.world.machines["h1"].bmc = False
    run.world.rewire(lambda wire: wire.apart.update(pairs))
    run.until(lambda: hands.place("vm1") == "", 15.0)
    run.until(lambda: hands.moved("vm1", "h1"), 60.0)
    run.world.rewire(lambda wire: wire.apart.clear())
    run.world.machines["h1"].bmc = True
    hands.settles()


@scenario(60)
def the_site_loses_power(run: Run) -> None:
    """All machines return, each in its own time: the last ones may be taken for lost."""
    hands = Hands(run)
    names = list(run.world.machines)
    for name in names:
        run.world.machines[name].bmc = False
        run.world.power_off(name)
    run.go(60.0)
    run.chance.shuffle(names)
    for name in names:
        run.world.machines[name].bmc = True
        run.world.power_on(name)
        run.go(run.chance.uniform(0.0, 10.0))
    hands.settles()
