"""The leader is lost, wakes up late or remembers what is long over; and people decide, too."""

from __future__ import annotations

from computeha.leader.situation import Asked
from computeha.model import Command, Order, Phase, Stage
from tests.sim.computeha.ha_nova import Row
from tests.sim.computeha.ha_run import Run
from tests.sim.computeha.ha_script import MANY, SOON, Hands, scenario
from tests.sim.computeha.ha_wires import NETWORKS
from tests.sim.computeha.ha_world import Broken


@scenario(16)
def the_leader_loses_storage(run: Run) -> None:
    hands = Hands(run)
    first = hands.leader()
    hands.wire("cut", first, "storage")
    run.until(lambda: run.world.lock.holder not in ("", first), SOON)
    hands.wire("cut", "h1", "storage")
    run.until(lambda: hands.moved("vm1", "h1"), 20.0)
    hands.mend("h1")
    hands.mend(first)
    hands.settles()


@scenario(21)
def the_leader_is_lost_in_the_middle(run: Run) -> None:
    hands = Hands(run)
    run.world.nova.slow = 2.0
    first = hands.leader()
    hands.wire("cut", "h1", "storage")
    run.until(lambda: bool(run.world.nova.moves), 20.0)
    run.world.machines[first].returns = False
    run.world.power_off(first)
    run.until(lambda: hands.moved("vm1", "h1"), 60.0)
    hands.mend("h1")
    run.world.power_on(first)
    hands.settles()
    if len([move for move in run.world.nova.moves if move.vm == "vm1"]) != 1:
        raise Broken("vm1 was evacuated more than once")


@scenario()
def the_lead_is_taken_away_early(run: Run) -> None:
    """The session ends while its holder still believes in it: two leaders for some seconds."""
    hands = Hands(run)
    run.world.nova.slow, run.world.nova.down = 3.0, True
    first = hands.leader()
    hands.wire("cut", "h1", "storage")
    run.until(lambda: hands.stage("h1") is Stage.EVACUATING, 20.0)
    while run.world.lock.holder == first:
        run.world.lock.holder, run.world.lock.free_at = "", run.world.turns.now
        run.until(lambda: run.world.lock.holder != "", SOON)
    run.world.nova.down = False
    run.until(lambda: hands.moved("vm1", "h1"), 60.0)
    run.go(20.0)
    hands.mend("h1")
    hands.settles()


@scenario(22)
def a_leader_wakes_up_late(run: Run) -> None:
    hands = Hands(run)
    first = hands.leader()
    hands.wire("cut", "h1", "storage")
    run.until(lambda: hands.stage("h1") is Stage.FENCING, 20.0)
    run.world.machines[first].daemon.frozen_until = run.world.turns.now + 60.0
    run.until(lambda: hands.moved("vm1", "h1"), 50.0)
    run.go(60.0)
    hands.mend("h1")
    hands.settles()


@scenario(rules=MANY)
def two_servers_lose_storage(run: Run) -> None:
    """They see everybody else as failed there: that is their own fault."""
    hands = Hands(run)
    run.faulty.clear()
    for server in ("s1", "s2"):
        hands.wire("cut", server, "storage")
    hands.stays(60)


@scenario(51)
def old_orders_turn_up_again(run: Run) -> None:
    """After a reboot, and everywhere: they kill nobody."""
    hands = Hands(run)
    hands.wire("cut", "h1", "storage")
    run.until(lambda: hands.moved("vm1", "h1"), 20.0)
    old = run.world.kv["mgmt"].orders["h1"]
    hands.mend("h1")
    hands.settles()
    run.world.reset("h1")
    run.until(lambda: run.world.machines["h1"].on, SOON)
    hands.settles()
    run.world.nova.rows["new"] = Row("new", "h1")
    run.world.copies["new"] = set()
    run.world.start_vm("new", "h1")
    for name in NETWORKS:
        run.world.kv[name].orders["h1"] = old
    run.go(20.0)
    run.world.kv["mgmt"].orders["h1"] = Order("h1", "0000000000", 99, 1, Command.FENCE, "forged")
    hands.stays(20, "new", "h1")


@scenario(67)
def a_backup_is_put_back(run: Run) -> None:
    """It wants a host evacuated that has been in service for long."""
    hands = Hands(run)
    kv = run.world.kv["mgmt"]
    hands.wire("cut", "h1", "storage")
    run.until(lambda: hands.stage("h1") is Stage.EVACUATING, 20.0)
    records, progress = dict(kv.records), dict(kv.progress)
    hands.mend("h1")
    hands.settles()
    run.world.nova.rows["new"] = Row("new", "h1")
    run.world.copies["new"] = set()
    run.world.start_vm("new", "h1")
    kv.records.update(records)
    kv.progress.update(progress)
    kv.writes = {key: count + 1 for key, count in kv.writes.items()}
    hands.stays(60, "new", "h1")
    hands.settles()


@scenario(67)
def a_backup_is_put_back_during_an_evacuation(run: Run) -> None:
    """Nobody remembers that the VM is on its way when its host returns."""
    hands = Hands(run)
    kv = run.world.kv["mgmt"]
    run.world.nova.slow = 30.0
    hands.wire("cut", "h1", "storage")
    run.until(lambda: len(run.world.nova.moves) > 0, 30.0)
    for known in (kv.records, kv.progress):
        known.clear()
    kv.writes = {key: count + 1 for key, count in kv.writes.items()}
    hands.mend("h1")
    run.until(lambda: hands.moved("vm1", "h1"), 60.0)
    hands.settles()


@scenario()
def a_person_fences_and_opens(run: Run) -> None:
    hands = Hands(run)
    run.world.kv["mgmt"].asked["h1"] = Asked(fence=True, by="ops")
    run.until(lambda: hands.moved("vm1", "h1"), 20.0)
    run.go(60.0)
    if hands.stage("h1") is not Stage.FENCED:
        raise Broken("a person has to open it")
    run.world.kv["mgmt"].asked["h1"] = Asked(fence=False, by="ops")
    hands.settles()


@scenario(17)
def the_leader_is_alone(run: Run) -> None:
    """It has something to do just then, and another one does it."""
    hands = Hands(run)
    first = hands.leader()
    hands.wire("cut", "h1", "storage")
    run.until(lambda: hands.stage("h1") is Stage.FENCING, 20.0)
    hands.wire("cut", first)
    run.until(lambda: hands.moved("vm1", "h1"), SOON)
    if run.world.lock.holder == first:
        raise Broken(f"{first} still leads")
    hands.mend(first)
    hands.mend("h1")
    hands.settles()


@scenario(20)
def mgmt_has_no_quorum_during_an_evacuation(run: Run) -> None:
    hands = Hands(run)
    run.world.nova.slow = 5.0
    hands.wire("cut", "h1", "storage")
    run.until(lambda: bool(run.world.nova.moves), 20.0)
    restarted = run.world.servers[:2]
    for server in restarted:
        hands.wire("agents_down", server, "mgmt")
    run.go(run.chance.uniform(1.0, 20.0))
    for server in restarted:
        hands.mend(server)
    run.until(lambda: hands.moved("vm1", "h1"), SOON)
    hands.mend("h1")
    hands.settles()
    if len([move for move in run.world.nova.moves if move.vm == "vm1"]) != 1:
        raise Broken("vm1 was evacuated more than once")


@scenario(69)
def a_person_opens_a_host_during_its_evacuation(run: Run) -> None:
    """It stays closed until its VMs have arrived."""
    hands = Hands(run)
    run.world.nova.slow = 25.0
    hands.wire("cut", "h1", "storage")
    run.until(lambda: any(move.target for move in run.world.nova.moves), 20.0)
    run.world.kv["mgmt"].asked["h1"] = Asked(fence=False, by="ops")
    hands.mend("h1")
    while not hands.place("vm1"):
        run.go(0.5)
        if run.hosts["h1"].keeper.state.phase is Phase.OPEN:
            raise Broken("h1 is open while its VM is on its way")
    hands.settles()
