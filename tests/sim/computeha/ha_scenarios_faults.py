"""Hosts that answer on every network, and report that something their VMs need has failed."""

from __future__ import annotations

from bob.daemon.host_faults import STORAGE, SWITCH
from computeha.model import Stage
from tests.sim.computeha.ha_faults import ceph_outage
from tests.sim.computeha.ha_run import Run
from tests.sim.computeha.ha_script import SOON, Hands, scenario
from tests.sim.computeha.ha_world import Broken


def _failed(run: Run, fault: str, host: str = "h1") -> Hands:
    hands = Hands(run)
    run.world.machines[host].faults.add(fault)
    return hands


def _stays_in(hands: Hands, stage: Stage, seconds: float, host: str = "h1") -> None:
    hands.run.until(lambda: hands.stage(host) is stage, SOON)
    number = hands.number(host)
    hands.run.go(seconds)
    if (hands.stage(host), hands.number(host)) != (stage, number):
        raise Broken(f"{host} is {hands.stage(host)}, and has not stayed {stage}")


def _recovers(hands: Hands) -> None:
    for machine in hands.world.machines.values():
        machine.faults.clear()
    hands.settles()


@scenario(62, ceph=True)
def storage_hangs_on_one_host(run: Run) -> None:
    hands = _failed(run, STORAGE)
    run.until(lambda: hands.moved("vm1", "h1"), SOON)
    _stays_in(hands, Stage.FENCED, 120)
    _recovers(hands)


@scenario(64, ceph=True)
def storage_hangs_for_all_hosts(run: Run) -> None:
    Hands(run)
    run.faulty.clear()
    outage = ceph_outage(run)
    outage.begin()
    run.go(120.0)
    outage.end()
    run.go(200.0)
    if run.fences:
        raise Broken("a host was fenced")


@scenario(91)
def the_switch_of_a_host_stays_down(run: Run) -> None:
    run.world.nova.rows["vm1"].bound = run.world.nova.down = True
    hands = _failed(run, SWITCH)
    hands.stays(run.rules.patience.migrate)
    run.until(lambda: run.fences == 1, SOON)
    run.world.nova.rows["vm1"].bound = run.world.nova.down = False
    run.until(lambda: hands.moved("vm1", "h1"), SOON)
    _recovers(hands)


@scenario(92)
def a_host_cannot_manage_its_vms(run: Run) -> None:
    run.world.nova.down = True
    hands = _failed(run, "libvirtd")
    hands.stays(run.rules.patience.migrate + 2 * SOON)
    run.world.nova.down = False
    run.until(lambda: hands.moved("vm1", "h1"), 3 * SOON)
    if run.fences or run.world.nova.computes["h1"].enabled:
        raise Broken("it was fenced, or still takes VMs")
    _recovers(hands)


@scenario(93)
def a_host_dies_while_another_is_drained(run: Run) -> None:
    hands = _failed(run, "the system disk")
    _stays_in(hands, Stage.MIGRATING, 30)
    run.world.power_off("h2")
    run.until(lambda: hands.moved("vm2", "h2"), SOON)
    if hands.place("vm2") == "h1":
        raise Broken("it was evacuated to the drained host")


@scenario(94)
def a_daemon_fails_on_all_hosts(run: Run) -> None:
    hands = Hands(run)
    for host in run.world.hosts:
        run.world.machines[host].faults.add(SWITCH)
        run.go(3.0)
    hands.stays(120)
    if any(map(hands.number, run.world.hosts)):
        raise Broken("a host has got an order")


@scenario(95, ceph=True)
def a_fenced_host_loses_its_witnesses(run: Run) -> None:
    hands = _failed(run, STORAGE)
    run.until(lambda: hands.stage("h1") is Stage.FENCED, 2 * SOON)
    run.world.power_off("h2")
    run.world.power_off("h3")
    _stays_in(hands, Stage.FENCED, 120)
