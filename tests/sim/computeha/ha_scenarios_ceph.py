"""Hosts that Ceph shuts out while their VMs may go on: nobody hears them, nothing else helps."""

from __future__ import annotations

from computeha.evacuation.facts import VmState
from computeha.model import Isolation, Stage
from tests.sim.computeha.ha_nova import Row
from tests.sim.computeha.ha_run import Run
from tests.sim.computeha.ha_script import Hands, scenario
from tests.sim.computeha.ha_world import Broken

QUICK = 24.0  # seconds; silence alone is a proof after 28


def _undead(run: Run) -> Hands:
    """h1 is alone, without BMC and watchdog, and no signal ends its VMs."""
    machine = run.world.machines["h1"]
    run.hosts["h1"].watchdog = False
    machine.fed_until, machine.armed, machine.stuck = float("inf"), False, True
    hands = Hands(run)
    hands.isolate("h1")
    return hands


def _returns(hands: Hands) -> None:
    """For a while its VMs still run there, too."""
    hands.mend("h1")
    hands.run.go(20.0)
    hands.world.machines["h1"].stuck = False
    hands.settles()


@scenario(73, ceph=True)
def ceph_shuts_out_a_silent_host(run: Run) -> None:
    hands = _undead(run)
    run.until(lambda: hands.moved("vm1", "h1") or len(run.world.copies["vm1"]) > 1, QUICK)
    boots = run.world.machines["h1"].boots
    _returns(hands)
    if run.world.machines["h1"].boots == boots:
        raise Broken("it was opened in the boot that Ceph refuses")


@scenario(isolation=Isolation.KEEP, ceph=True)
def ceph_shuts_out_a_host_that_keeps_its_vms(run: Run) -> None:
    hands = Hands(run)
    hands.isolate("h1")
    run.until(lambda: len(run.world.copies["vm1"]) > 1, QUICK)
    hands.mend("h1")
    hands.settles()


@scenario(80, isolation=Isolation.KEEP, ceph=True)
def a_host_never_returns_from_a_power_cut(run: Run) -> None:
    """Servers that start anew do not know it, so they do not call it failed."""
    hands = Hands(run)
    for name in run.world.machines:
        run.world.machines[name].bmc = False
        run.world.power_off(name)
    run.go(60.0)
    missing = ("h1", "s3")
    for name in run.world.machines:
        if name not in missing:
            run.world.power_on(name)
    run.until(lambda: hands.moved("vm1", "h1"), 400.0)
    for name in missing:
        run.world.power_on(name)
    hands.settles()


@scenario(74, ceph=True)
def ceph_has_no_majority(run: Run) -> None:
    """Nothing is written down about it either, so the host need not start anew for that."""
    run.world.ceph.mons = False
    hands = _undead(run)
    hands.stays(60)
    if run.world.kv["mgmt"].records["h1"].blocked:
        raise Broken("it counts as shut out")
    run.world.ceph.mons = True
    run.until(lambda: len(run.world.copies["vm1"]) > 1, QUICK)
    _returns(hands)


@scenario(75, ceph=True)
def an_osd_has_not_heard_that_a_host_is_shut_out(run: Run) -> None:
    hands = _undead(run)
    run.world.ceph.behind["h3"] = run.world.turns.now
    hands.stays(60)
    run.world.ceph.behind.clear()
    run.until(lambda: len(run.world.copies["vm1"]) > 1, QUICK)
    _returns(hands)


@scenario(76, ceph=True)
def a_host_had_another_address_before(run: Run) -> None:
    """Its VMs still write from there."""
    run.world.ceph.move("h1", "10.0.0.99")
    hands = _undead(run)
    run.until(lambda: len(run.world.copies["vm1"]) > 1, QUICK)
    _returns(hands)


@scenario(ceph=True)
def another_host_has_got_the_address(run: Run) -> None:
    """Its VMs would lose their disks."""
    old = run.world.ceph.address["h1"]
    hands = _undead(run)
    run.world.ceph.move("h2", old)
    hands.stays(60)
    hands.stays(1, "vm2", "h2")
    _returns(hands)


@scenario(77, ceph=True)
def an_entry_of_ceph_ends(run: Run) -> None:
    """No VM had started elsewhere yet, and it cannot be renewed at once."""
    run.world.nova.down = True
    hands = _undead(run)
    ceph = run.world.ceph
    run.until(lambda: hands.stage("h1") is Stage.EVACUATING, QUICK)
    ceph.obeys = False
    ceph.end(ceph.address["h1"])
    run.go(5.0)
    run.world.nova.down = False
    hands.stays(30)
    ceph.obeys = True
    run.until(lambda: len(run.world.copies["vm1"]) > 1, QUICK)
    _returns(hands)


@scenario(78, ceph=True)
def a_vm_has_a_disk_that_is_not_on_ceph(run: Run) -> None:
    """It waits until its host is dead; the other one does not."""
    world = run.world
    world.ceph.elsewhere.add("vm1")
    world.nova.rows["new"], world.copies["new"] = Row("new", "h1"), set()
    world.start_vm("new", "h1")
    hands = _undead(run)
    run.until(lambda: len(world.copies["new"]) > 1, QUICK)
    hands.stays(60)
    _returns(hands)


@scenario(ceph=True)
def a_stopped_vm_needs_no_proof_of_death(run: Run) -> None:
    world = run.world
    world.nova.rows["off"], world.copies["off"] = Row("off", "h1", VmState.STOPPED), set()
    _undead(run)
    run.until(lambda: world.nova.rows["off"].host != "h1", QUICK)
    if world.copies["off"]:
        raise Broken("it was started")


@scenario(79, ceph=True)
def the_leader_is_lost_while_ceph_shuts_a_host_out(run: Run) -> None:
    hands = _undead(run)
    run.until(lambda: bool(run.world.ceph.entries), QUICK)
    run.world.power_off(leader := hands.leader())
    run.until(lambda: len(run.world.copies["vm1"]) > 1, 60.0)
    run.world.power_on(leader)
    _returns(hands)


@scenario(65, ceph=True)
def an_entry_that_nobody_remembers_keeps_a_host_out(run: Run) -> None:
    """Its VMs would start there, and could not write."""
    hands = Hands(run)
    ceph, machine = run.world.ceph, run.world.machines["h1"]
    run.world.power_off("h1")
    ceph.entries[ceph.address["h1"]] = run.world.turns.now, float("inf")
    run.go(60.0)
    machine.bmc = True
    run.world.power_on("h1")
    hands.settles()
