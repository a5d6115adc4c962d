"""One check after another is taken out of the real code: each time a VM has to run twice, or a host
to be fenced for nothing, before the simulation may be trusted."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Any

from computeha.evacuation.facts import Task
from computeha.evacuation.vm_evacuation import VmEvacuation
from computeha.host_store import Renewer
from computeha.leader import decide as leader_decide
from computeha.leader import evaluate as survey
from computeha.leader import network_state as judge
from computeha.leader import nova_calls, situation
from computeha.leader.situation import Situation
from computeha.model import Isolation, Phase
from computeha.node import decide as node_decide
from computeha.node import host_agent
from computeha.restart import decide as restart_decide
from computeha.restart.facts import Hosts
from tests.sim.computeha import ha_ceph, ha_world
from tests.sim.computeha.ha_daemons import HostDaemon, LeaderKv


def _says_so_always(record: Any, evidence: Any, times: Any, now: float) -> str:
    lease = evidence.lease
    return "fenced" if lease is not None and lease.phase is Phase.FENCED else ""


def _off_before(record: Any, evidence: Any, times: Any, now: float) -> str:
    reading = evidence.reading
    return "off" if reading is not None and reading.power is situation.Power.OFF else ""


_is_off = situation.is_off


def _off_elsewhere(record: Any, evidence: Any, times: Any, now: float) -> str:
    reading = evidence.reading
    own = reading and replace(reading, own=True)
    return _is_off(record, replace(evidence, reading=own), times, now)


def _told_to_go_off(record: Any, evidence: Any, times: Any, now: float) -> str:
    return "told" if record.switched_off and evidence.reading is not None else ""


def _has_booted(record: Any, evidence: Any, times: Any, now: float) -> str:
    lease = evidence.lease
    return "booted" if lease is not None and lease.boot_id > record.boot_id else ""


def _unheard(record: Any, evidence: Any, times: Any, now: float) -> str:
    silent = evidence.heard is not None and now - evidence.heard.moment > 6.0
    return "silent" if silent else ""


_was_reset = situation.was_reset


def _reset_unread(record: Any, evidence: Any, times: Any, now: float) -> str:
    return _was_reset(record, replace(evidence, read=(now,)), times, now)


def _reset_unarmed(record: Any, evidence: Any, times: Any, now: float) -> str:
    if evidence.heard is None:
        return ""
    lease = replace(evidence.heard.lease, armed=True, isolation=Isolation.FENCE)
    heard = replace(evidence.heard, lease=lease)
    return _was_reset(record, replace(evidence, heard=heard), times, now)


_obey = node_decide.obey


def _obeys_any_boot(state: Any, found: Any, now: float) -> Any:
    orders = tuple(replace(order, boot_id=found.boot_id) for order in found.orders)
    return _obey(state, replace(found, orders=orders), now)


def _obeys_again(state: Any, found: Any, now: float) -> Any:
    return _obey(replace(state, number=0), found, now)


_renew = Renewer.renew


def _counts_from_the_answer(renewer: Any, lease: Any, *, wide: bool) -> bool:
    heard = _renew(renewer, lease, wide=wide)
    if heard:
        renewer.answered = replace(renewer.answered, sent=renewer._now())
    return heard


def _all_are_blamed(heard: Any, out_of_service: Any, now: float) -> Any:
    first = next(host for host, each in heard.items() if each.lease.faults)
    return {first: heard[first].lease.faults}


def _boots_open(daemon: HostDaemon) -> None:
    if daemon._kept.boots != daemon._world.machines[daemon._host].boots:
        daemon._kept.boots = daemon._world.machines[daemon._host].boots
        daemon._kept.state = node_decide.State(Phase.OPEN, renewed=daemon.now())
    _start(daemon)


_start = HostDaemon.start

_noted = ha_ceph.noted


def _refused_when_told(before: Any, wish: Any, answer: Any, asked: float) -> Any:
    return _noted(before, wish, replace(answer, refused=True), asked)


def _refused_for_ever(before: Any, wish: Any, answer: Any, asked: float) -> Any:
    addresses = answer.addresses | before.refused.keys()
    return _noted(before, wish, replace(answer, addresses=addresses), asked)


def _forgets_addresses(ceph: Any, host: str, address: str) -> None:
    ceph.address[host], ceph.used[host] = address, {address}


def _is_heard(situation: Situation) -> bool:
    return situation.lease is not None and situation.lease.number >= situation.record.number


_ceph_addresses = survey.ceph_addresses


def _whoever_has_it(host: str, snapshot: Any, since: float) -> Any:
    alone = {name: heard for name, heard in snapshot.heard.items() if name == host}
    return _ceph_addresses(host, replace(snapshot, heard=alone), since)


NEVER, NOWHERE = property(lambda _: False), property(lambda _: "")

Patches = tuple[tuple[Any, str, Any], ...]


@dataclass(frozen=True)
class Mutant:
    """What is replaced, and the scenario that must not end well then."""

    scenario: str
    patches: Patches


def _keeps(state: Any, now: float, times: Any, isolation: Any) -> bool:
    return False


def _feeds(state: Any, now: float, times: Any, isolation: Any) -> float:
    return now + node_decide.PROGRESS_SECONDS


MUTANTS = {
    "a crashed VM is restarted although another host runs it": Mutant(
        "a_vm_runs_on_after_its_old_copy_has_crashed", ((Hosts, "running", lambda self, vm: ""),)
    ),
    "a VM that its owner has stopped is restarted": Mutant(
        "a_vm_is_meant_to_be_off", ((restart_decide, "_stays_off", lambda found: ""),)
    ),
    "an old acknowledgement counts": Mutant(
        "a_host_is_lost_right_after_it_was_opened", ((situation, "says_so", _says_so_always),)
    ),
    "silence is a proof": Mutant("a_host_is_alone", ((situation, "was_reset", _unheard),)),
    "a host without a watchdog counts as reset": Mutant(
        "without_a_watchdog_time_proves_nothing", ((situation, "was_reset", _reset_unarmed),)
    ),
    "silence on one network is enough": Mutant(
        "only_one_network_is_left", ((situation, "was_reset", _reset_unread),)
    ),
    "a reading from before the order counts": Mutant(
        "a_bmc_said_off_long_ago", ((situation, "is_off", _off_before),)
    ),
    "the BMC of another host counts": Mutant(
        "the_bmc_is_that_of_another_host", ((situation, "is_off", _off_elsewhere),)
    ),
    "a host is off when its BMC was told so": Mutant(
        "a_bmc_says_done_and_does_nothing", ((situation, "is_off", _told_to_go_off),)
    ),
    "a boot is enough, whatever runs since": Mutant(
        "a_vm_starts_by_itself_at_a_boot",
        (
            (situation, "has_rebooted", _has_booted),
            (nova_calls, "runs", lambda vm, task: False),  # nor is the host asked what it runs
        ),
    ),
    "a lease counts from its answer": Mutant(
        "an_answer_is_read_late", ((Renewer, "renew", _counts_from_the_answer),)
    ),
    "no host fences itself, and none is reset": Mutant(
        "a_host_is_alone",
        ((node_decide, "lease_is_over", _keeps), (node_decide, "feed_until", _feeds)),
    ),
    "the watchdog is always fed": Mutant(
        "vms_cannot_be_killed_and_nobody_is_heard", ((node_decide, "feed_until", _feeds),)
    ),
    "a host opens itself after a boot": Mutant(
        "the_host_returns_during_its_evacuation", ((HostDaemon, "start", _boots_open),)
    ),
    "an order for another boot is obeyed": Mutant(
        "old_orders_turn_up_again", ((node_decide, "obey", _obeys_any_boot),)
    ),
    "an order is obeyed a second time": Mutant(
        "an_old_order_awaits_a_restarted_daemon", ((node_decide, "obey", _obeys_again),)
    ),
    "VMs count as dead before anybody looked": Mutant(
        "vms_cannot_be_killed",
        ((host_agent.Keeper, "_dead", lambda self, state: state.phase is not Phase.OPEN),),
    ),
    "the leader's writes are not guarded": Mutant(
        "the_lead_is_taken_away_early",
        (
            (ha_world.World, "guard", lambda self, server, epoch: None),
            (LeaderKv, "_write", lambda self, kv, known: None),
            (VmEvacuation, "place", NOWHERE),  # nor do hosts tell what they run
        ),
    ),
    "a second evacuation is started": Mutant(
        "nova_takes_its_time",
        ((VmEvacuation, "is_under_way", NEVER), (VmEvacuation, "place", NOWHERE)),
    ),
    "a VM that was moving starts anywhere": Mutant(
        "the_source_dies_while_a_vm_moves", ((VmEvacuation, "only_target", property(lambda _: "")),)
    ),
    "an evacuation that nobody remembers does not count": Mutant(
        "a_backup_is_put_back_during_an_evacuation", ((VmEvacuation, "may_be_away", NEVER),)
    ),
    "a record from a backup is believed": Mutant(
        "a_backup_is_put_back", ((Situation, "is_outdated", NEVER),)
    ),
    "every observer counts": Mutant(
        "two_servers_lose_storage",
        (
            (judge, "_is_sound", lambda seen, network, observers: network in seen.alive),
            (judge, "LEASE_SECONDS", -1.0),  # nor does the word of the hosts themselves
        ),
    ),
    "Ceph refuses a host as soon as it was told": Mutant(
        "an_osd_has_not_heard_that_a_host_is_shut_out",
        ((ha_ceph, "noted", _refused_when_told),),
    ),
    "what Ceph has forgotten still counts": Mutant(
        "an_entry_of_ceph_ends", ((ha_ceph, "noted", _refused_for_ever),)
    ),
    "only the last address of a host is shut out": Mutant(
        "a_host_had_another_address_before",
        ((ha_ceph.CephTruth, "move", _forgets_addresses),),
    ),
    "an address is shut out whoever has it": Mutant(
        "another_host_has_got_the_address", ((survey, "ceph_addresses", _whoever_has_it),)
    ),
    "Ceph holds back every VM, wherever its disks are": Mutant(
        "a_vm_has_a_disk_that_is_not_on_ceph", ((Task, "may_start", lambda task, vm: True),)
    ),
    "who is heard again may write again": Mutant(
        "ceph_shuts_out_a_silent_host", ((Situation, "started_anew", property(_is_heard)),)
    ),
    "a host is opened while Ceph refuses it": Mutant(
        "ceph_shuts_out_a_host_that_keeps_its_vms", ((leader_decide, "SHUT_OUT", ""),)
    ),
    "nobody looks whether Ceph refuses a host": Mutant(
        "an_entry_that_nobody_remembers_keeps_a_host_out",
        ((survey, "_shut_out", lambda record, heard, snapshot: ()),),
    ),
    "a host is blamed for a fault that all have": Mutant(
        "storage_hangs_for_all_hosts", ((survey, "blamed", _all_are_blamed),)
    ),
    "there is no storm": Mutant("half_of_the_cloud_is_lost", ((survey, "storm", lambda *_: ""),)),
}
