"""One network of a host, or of many, is lost; what others see of that differs."""

from __future__ import annotations

from computeha.model import Member, Stage
from tests.sim.computeha.ha_run import Run
from tests.sim.computeha.ha_script import SOON, Hands, scenario
from tests.sim.computeha.ha_wires import NETWORKS
from tests.sim.computeha.ha_world import Broken


@scenario(1)
def storage_is_lost(run: Run) -> None:
    hands = Hands(run)
    hands.wire("cut", "h1", "storage")
    run.until(lambda: hands.moved("vm1", "h1"), 15.0)
    if not run.world.machines["h1"].on:
        raise Broken("the host had to stay up")
    hands.mend("h1")
    hands.settles()


@scenario(2)
def mgmt_alone_kills_nobody(run: Run) -> None:
    hands = Hands(run)
    hands.wire("cut", "h1", "mgmt")
    hands.stays(60)
    hands.mend("h1")
    hands.settles()


@scenario(3)
def tenant_alone_moves_vms_alive(run: Run) -> None:
    hands = Hands(run)
    hands.wire("cut", "h1", "tenant")
    run.until(lambda: hands.moved("vm1", "h1"), 30.0)
    if hands.stage("h1") is not Stage.MIGRATING:
        raise Broken(f"h1 is {hands.stage('h1')}")
    hands.mend("h1")
    hands.settles()


@scenario(25)
def some_do_not_hear_a_host(run: Run) -> None:
    hands = Hands(run)
    pair = frozenset((hands.leader(), "h1"))
    run.world.rewire(lambda wire: wire.apart.add(pair))
    hands.stays(40)


@scenario(24)
def a_host_hears_nothing_on_storage(run: Run) -> None:
    hands = Hands(run)
    hands.wire("deaf", "h1", "storage")
    run.until(lambda: hands.moved("vm1", "h1"), 20.0)
    hands.mend("h1")
    hands.settles()


@scenario(31)
def a_nic_flaps(run: Run) -> None:
    """Too short to be fenced for."""
    hands = Hands(run)
    for _ in range(6):
        hands.wire("deaf", "h1", "storage")
        run.go(2.0)
        hands.mend("h1")
        run.go(5.0)
    hands.stays(20)


@scenario(32)
def the_link_is_back_before_the_kill(run: Run) -> None:
    """An order stands once it is given: its VMs die, and start once."""
    hands = Hands(run)
    run.world.machines["h1"].lag = 0.9  # it reads the order late enough
    hands.wire("cut", "h1", "storage")
    run.until(lambda: hands.stage("h1") is Stage.FENCING, 20.0)
    if hands.place("vm1") != "h1":
        raise Broken("the link had to return before the kill")
    hands.mend("h1")
    run.until(lambda: hands.place("vm1") == "", 10.0)
    run.world.machines["h1"].lag = 0.0
    hands.settles()


@scenario(33)
def the_link_is_back_after_the_kill(run: Run) -> None:
    hands = Hands(run)
    run.world.nova.down = True
    hands.wire("cut", "h1", "storage")
    run.until(lambda: hands.place("vm1") == "", 20.0)
    hands.mend("h1")
    run.go(10.0)
    run.world.nova.down = False
    hands.settles()


@scenario()
def a_host_starts_without_tenant(run: Run) -> None:
    """Its VMs are dead, so none of them is waited for to move away alive."""
    hands = Hands(run)
    hands.wire("cut", "h1", "tenant")
    run.world.power_off("h1")
    run.world.power_on("h1")
    run.until(lambda: hands.moved("vm1", "h1"), SOON)
    hands.mend("h1")
    hands.settles()


@scenario()
def only_one_network_is_left(run: Run) -> None:
    """No server can read the leases there: a host that renews them is not silent."""
    hands = Hands(run)
    run.world.machines["h1"].bmc = False
    run.world.unread = {(server, "tenant") for server in run.world.servers}
    hands.wire("cut", "h1", "mgmt", "storage")
    hands.stays(100)
    run.world.unread.clear()
    hands.mend("h1")
    run.world.machines["h1"].bmc = True
    hands.settles()


@scenario()
def nobody_takes_the_leases_of_a_host(run: Run) -> None:
    """Like when its token is gone: gossip has it alive for ever, and its VMs are dead."""
    hands = Hands(run)
    refused = {("h1", network) for network in NETWORKS}
    run.world.unread |= refused
    run.until(lambda: hands.place("vm1") == "", 15.0)
    run.until(lambda: hands.moved("vm1", "h1"), 40.0)
    run.world.unread -= refused
    hands.settles()


@scenario(53)
def orders_go_over_another_network(run: Run) -> None:
    """mgmt is cut for the host, and storage: it hears of it on tenant."""
    hands = Hands(run)
    run.world.machines["h1"].bmc = False
    hands.wire("cut", "h1", "mgmt", "storage")
    run.until(lambda: hands.moved("vm1", "h1"), 20.0)
    hands.mend("h1")
    hands.settles()


@scenario(57)
def an_agent_says_goodbye(run: Run) -> None:
    hands = Hands(run)
    for gossip in run.world.gossip.values():
        for members in gossip.members.values():
            members["h1"] = Member.LEFT
    hands.stays(40)


@scenario(61)
def an_agent_is_dead(run: Run) -> None:
    """The NIC is well, and the host says so over the other networks."""
    hands = Hands(run)
    hands.wire("agents_down", "h1", "storage")
    hands.stays(40)


@scenario(61)
def an_agent_restarts_during_an_election(run: Run) -> None:
    """No network takes a renewal for longer than the lease, as on a host with only one."""
    hands = Hands(run)
    refused = {("h1", network) for network in NETWORKS}
    run.world.unread |= refused
    hands.wire("agents_down", "h1")
    hands.stays(3)
    hands.mend("h1")
    hands.stays(6)
    run.world.unread -= refused
    hands.stays(40)


@scenario(61)
def no_agent_returns_and_the_vms_cannot_be_killed(run: Run) -> None:
    """The grace period must not delay the watchdog, on which the evacuation relies."""
    hands = Hands(run)
    run.world.machines["h1"].stuck = True
    hands.isolate("h1", "agents_down")
    run.until(lambda: hands.moved("vm1", "h1"), SOON)
    hands.mend("h1")
    hands.settles()


@scenario(23)
def a_host_hears_and_is_not_heard(run: Run) -> None:
    """On two networks; its order and its answer go over the third one."""
    hands = Hands(run)
    run.world.machines["h1"].bmc = False
    hands.wire("mute", "h1", "mgmt", "storage")
    run.until(lambda: hands.moved("vm1", "h1"), 20.0)
    hands.mend("h1")
    run.world.machines["h1"].bmc = True
    hands.settles()


@scenario(48)
def a_host_says_in_vain_that_its_vms_are_dead(run: Run) -> None:
    """Nobody hears it on mgmt, and it says so elsewhere."""
    hands = Hands(run)
    run.world.machines["h1"].bmc = False
    hands.wire("cut", "h1", "storage")
    run.until(lambda: hands.place("vm1") == "", 15.0)
    run.world.unread.add(("h1", "mgmt"))
    run.until(lambda: hands.moved("vm1", "h1"), 10.0)
    run.world.unread.clear()
    hands.mend("h1")
    run.world.machines["h1"].bmc = True
    hands.settles()


@scenario(58)
def the_agents_of_the_servers_are_restarted(run: Run) -> None:
    """One after another, on one network after another."""
    hands = Hands(run)
    for network in NETWORKS:
        for server in run.world.servers:
            hands.wire("agents_down", server, network)
            hands.stays(4)
            hands.mend(server)
            hands.stays(2)
    hands.stays(30)
