"""The KV of each network, as hosts and the leader use it."""

from __future__ import annotations

from dataclasses import replace

import pytest

from bob import keys
from bob.clients.consul import Consul, KvEntry
from bob.cloud import crashes
from bob.daemon.codec import dump, load
from bob.errors import BobError, LockLost
from computeha.evacuation.facts import Progress
from computeha.host_store import Answered, ConsulHostStore, Renewer
from computeha.leader.situation import Asked
from computeha.leader.store import KEPT_HISTORY, ConsulLeaderStore
from computeha.model import (
    Command,
    Isolation,
    Lease,
    Member,
    Order,
    Own,
    Phase,
    Record,
    Sighting,
    Stage,
    Times,
)
from computeha.restart.facts import Crash, Recovery
from tests.contract.computeha.ha_networks import SIGNER, HaNetworks

HOST = "host14"
BOOT = "1700000000-ab"
LEASE = Lease(HOST, BOOT, 1, Phase.OPEN, 0, Times(), True, Isolation.FENCE)
ORDER = Order(HOST, BOOT, 5, 1, Command.FENCE, "lost storage")
RECORD = Record(HOST, Stage.FENCING, 5, BOOT, 1, "lost storage", at=1_700_000_000.0)


def events(networks: HaNetworks, network: str) -> list[int]:
    """The orders that the host was woken for."""
    found = networks.agents[network].event.read(keys.HA_EVENT).value
    return [number for event in found if (number := SIGNER.read(event.payload, HOST))]


# Hosts


def test_a_renewal_writes_the_lease_and_reads_the_order(networks: HaNetworks) -> None:
    host = networks.host(HOST)
    assert host.renew("storage", LEASE) is None
    networks.agents["storage"].kv.put(keys.HA_ORDERS + HOST, dump(ORDER))
    networks.agents["storage"].kv.put(keys.HA_ORDERS + HOST + "5", dump(replace(ORDER, number=9)))
    newer = replace(LEASE, seq=2)
    assert host.renew("storage", newer) == ORDER
    leader = networks.leader()
    leader.look()
    assert (leader.leases("storage"), leader.leases("mgmt")) == ({HOST: newer}, {})
    assert leader.lease(HOST) == newer


@pytest.mark.parametrize(("own", "noticed"), [(Own.WELL, True), (Own.SILENT, False)])
def test_a_dead_agent_is_noticed_only_on_a_working_network(own: Own, noticed: bool) -> None:
    store = ConsulHostStore({"mgmt": Consul("http://127.0.0.1:1", "")}, HOST, SIGNER)
    renewer = Renewer(store, ["mgmt"], lambda: 5.0, Answered(0.0, Times()))
    assert not renewer.renew(replace(LEASE, links={"mgmt": own}), wide=False)
    assert (renewer.agent_down == 5.0) is noticed


def test_a_renewal_that_arrives_late_undoes_nothing(networks: HaNetworks) -> None:
    """Another process of ours has written since: what it withdrew stays withdrawn."""
    late, now, leader = networks.host(HOST), networks.host(HOST), networks.leader()
    late.renew("mgmt", LEASE)
    stopped = replace(LEASE, seq=3, armed=False)
    now.renew("mgmt", stopped)
    with pytest.raises(BobError, match="arrived late"):
        late.renew("mgmt", replace(LEASE, seq=2))
    leader.look()
    assert leader.leases("mgmt") == {HOST: stopped}
    late.renew("mgmt", replace(LEASE, seq=4))
    leader.look()
    assert leader.leases("mgmt")[HOST].seq == 4


def test_an_order_that_cannot_be_read_is_none(networks: HaNetworks) -> None:
    networks.mgmt.kv.put(keys.HA_ORDERS + HOST, b"{")
    assert networks.host(HOST).renew("mgmt", LEASE) is None


def test_a_message_comes_through(networks: HaNetworks) -> None:
    host, leader = networks.host(HOST), networks.leader()
    before = len(events(networks, "storage"))
    leader.give("storage", replace(ORDER, number=41))
    networks.until(lambda: len(events(networks, "storage")) > before)
    assert host.wait("storage") == 41


def test_what_an_observer_says_is_read(networks: HaNetworks) -> None:
    sighting = Sighting("host11", 3, {"mgmt": Own.WELL}, {"mgmt": {HOST: Member.FAILED}})
    networks.host("host11").publish(sighting)
    assert seen(networks.leader()).sightings() == {"host11": sighting}


# Orders


def test_an_order_stands_and_wakes_the_host(networks: HaNetworks) -> None:
    leader = networks.leader()
    before = events(networks, "mgmt")
    leader.give("mgmt", ORDER)
    assert networks.host(HOST).renew("mgmt", LEASE) == ORDER
    networks.until(lambda: events(networks, "mgmt") == [*before, 5])
    leader.give("mgmt", ORDER)  # it was not obeyed
    networks.until(lambda: events(networks, "mgmt") == [*before, 5, 5])


def test_a_later_order_stays(networks: HaNetworks) -> None:
    leader, host = networks.leader(), networks.host(HOST)
    later = [
        replace(ORDER, number=6, wish=Command.OPEN),
        replace(ORDER, number=1, boot_id="1700000001-cd"),  # numbers begin anew with a boot
    ]
    for order in later:
        leader.give("mgmt", order)
        leader.give("mgmt", ORDER)
        assert host.renew("mgmt", LEASE) == order


def test_an_order_that_comes_in_between_is_not_lost(
    networks: HaNetworks, monkeypatch: pytest.MonkeyPatch
) -> None:
    leader, kv = networks.leader(), networks.mgmt.kv
    read, late = kv.get, [replace(ORDER, number=3), replace(ORDER, number=7)]

    def get(key: str) -> KvEntry | None:
        found = read(key)
        if late:
            kv.put(key, dump(late.pop(0)))
        return found

    monkeypatch.setattr(kv, "get", get)
    leader.give("mgmt", ORDER)
    found = networks.host(HOST).renew("mgmt", LEASE)
    assert found is not None and found.number == 7


def seen(leader: ConsulLeaderStore) -> ConsulLeaderStore:
    """It tells what is there now."""
    leader.look()
    return leader


# Decisions


def test_a_decision_is_kept_with_its_history(networks: HaNetworks) -> None:
    leader = networks.leader()
    assert (seen(leader).records(), seen(leader).progress()) == ({}, {})
    leader.save_record(RECORD)
    leader.save_record(replace(RECORD, held="nothing proves it"))  # no new stage
    assert seen(leader).records() == {HOST: replace(RECORD, held="nothing proves it")}
    fenced = replace(RECORD, stage=Stage.FENCED, at=RECORD.at + 9)
    leader.save_record(fenced)
    leader.save_progress(Progress(HOST, 5, done=True))
    assert seen(leader).progress() == {HOST: Progress(HOST, 5, done=True)}
    history = networks.mgmt.kv.list(keys.HA_HISTORY)
    assert [load(Record, entry.value) for entry in history] == [RECORD, fenced]
    assert history[0].key == f"{keys.HA_HISTORY}1700000000000-{HOST}"


def test_the_history_is_trimmed(networks: HaNetworks) -> None:
    for number in range(KEPT_HISTORY + 3):
        networks.mgmt.kv.put(f"{keys.HA_HISTORY}{1_600_000_000_000 + number}-{HOST}", dump(RECORD))
    leader = networks.leader()
    seen(leader).records()
    leader.save_record(RECORD)
    found = networks.mgmt.kv.keys(keys.HA_HISTORY)
    assert len(found) == KEPT_HISTORY
    assert (found[0][-19:-7], found[-1][-20:-7]) == ("600000000004", "1700000000000")


def test_a_crash_enters_the_history_once_it_has_ended(networks: HaNetworks) -> None:
    leader, down = networks.leader(), Crash("id1", HOST, (1_700_000_000.0,))
    leader.save_crash(down.vm, down)
    assert (leader.crashes(), crashes.history(networks.mgmt)) == ({down.vm: down}, [])
    back = replace(down, recovery=Recovery.RUNNING, back=down.at + 5)
    leader.save_crash(down.vm, back)
    leader.save_crash(down.vm, None)
    assert (leader.crashes(), crashes.history(networks.mgmt)) == ({}, [back])


def test_nothing_is_written_without_the_lock(networks: HaNetworks) -> None:
    leader = networks.leader()
    seen(leader).records(), seen(leader).progress()
    networks.mgmt.session.destroy(leader.leadership().session)
    with pytest.raises(LockLost):
        leader.confirm()
    with pytest.raises(LockLost):
        leader.save_record(RECORD)
    with pytest.raises(LockLost):
        leader.save_progress(Progress(HOST, 5))
    assert networks.mgmt.kv.keys(keys.HA_HOSTS) == networks.mgmt.kv.keys(keys.HA_EVACUATIONS) == ()


def test_who_leads_again_does_not_go_on_with_what_it_decided_before(networks: HaNetworks) -> None:
    leader = networks.leader()
    leader.confirm()
    seen(leader).records()
    elector = networks.electors[0]
    elector.resign()

    def leads_again() -> bool:
        elector.step()
        try:
            return elector.leadership().epoch > leader.epoch
        except LockLost:
            return False

    networks.until(leads_again)
    with pytest.raises(LockLost, match="is over"):
        leader.save_record(RECORD)


def test_only_what_was_read_is_replaced(networks: HaNetworks) -> None:
    leader = networks.leader()
    seen(leader).records(), seen(leader).progress()
    networks.mgmt.kv.put(keys.HA_HOSTS + HOST, dump(replace(RECORD, number=9)))
    networks.mgmt.kv.put(keys.HA_EVACUATIONS + HOST, dump(Progress(HOST, 9)))
    with pytest.raises(BobError, match="because of a concurrent change"):
        leader.save_record(RECORD)
    with pytest.raises(BobError, match="because of a concurrent change"):
        leader.save_progress(Progress(HOST, 5))
    assert seen(leader).records()[HOST].number == seen(leader).progress()[HOST].number == 9
    leader.save_record(RECORD)
    leader.save_progress(Progress(HOST, 5))


def test_a_restore_refuses_a_decision_about_any_host(networks: HaNetworks) -> None:
    leader, other = networks.leader(), replace(RECORD, node="other")
    seen(leader).records()
    leader.save_record(RECORD)
    backup = [each for each in networks.mgmt.kv.list(keys.HA_KEYS) if not each.session]
    leader.save_record(replace(RECORD, stage=Stage.UNFENCING))
    for each in backup:
        networks.mgmt.kv.put(each.key, each.value)
    with pytest.raises(BobError, match="because of a concurrent change"):
        leader.save_record(other)
    assert seen(leader).records() == {HOST: RECORD}
    leader.save_record(other)


def test_a_record_that_cannot_be_read_keeps_hands_off(networks: HaNetworks) -> None:
    networks.mgmt.kv.put(keys.HA_HOSTS + HOST, b'{"schema":99}')
    networks.mgmt.kv.put(keys.HA_EVACUATIONS + HOST, b"?")
    leader = networks.leader()
    (record,) = seen(leader).records().values()
    assert (record.stage, record.manual, record.number) == (Stage.FENCED, True, 0)
    assert seen(leader).progress() == {}
    leader.save_record(RECORD)
    assert seen(leader).records() == {HOST: RECORD}


# Wishes


@pytest.mark.parametrize(
    ("fence", "record", "stays"),
    [
        (True, Record(HOST), True),
        (True, RECORD, True),  # fenced for another reason: it would open again by itself
        (True, replace(RECORD, manual=True), False),
        (False, replace(RECORD, stage=Stage.FENCED), True),
        (False, replace(RECORD, stage=Stage.UNFENCING), False),
        (False, Record(HOST), False),  # else it would open the host after its next failure
    ],
)
def test_a_request_is_forgotten_when_it_has_come_true(
    networks: HaNetworks, fence: bool, record: Record, stays: bool
) -> None:
    wish = Asked(fence, "ann@desk")
    networks.mgmt.kv.put(keys.HA_ASKED + HOST, dump(wish))
    networks.mgmt.kv.put(keys.HA_HOSTS + HOST, dump(record))
    leader = networks.leader()
    seen(leader).records()
    assert seen(leader).asked() == ({HOST: wish} if stays else {})
    assert bool(networks.mgmt.kv.keys(keys.HA_ASKED)) is stays
