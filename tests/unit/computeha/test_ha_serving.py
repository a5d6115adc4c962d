"""The part of servers: who leads, what it does with the cluster it finds, and what it survives."""

from __future__ import annotations

import json
import threading
from collections.abc import Callable
from dataclasses import dataclass, field, replace

import pytest

from bob import keys
from bob.clients.http import Refused, Unreachable
from bob.daemon.codec import dump, load
from bob.errors import BobError, LockLost
from computeha.config import Mode
from computeha.evacuation.facts import Call, HostFacts, Progress, Service, Verb, Vm, VmState
from computeha.leader.evacuator import NO_LOGIN, TOKEN_SECONDS, Evacuating, Nova
from computeha.leader.loop import BUSY_SECONDS
from computeha.leader.network_state import POLL_SECONDS
from computeha.leader.store import reason
from computeha.model import Command, Member, Own, Phase, Record, Stage, ending
from tests.fakes.fake_consul import Fault
from tests.unit.computeha.serving_scene import HOSTS, NETWORKS, SERVERS, Scene, Server


@pytest.fixture
def scene() -> Scene:
    found = Scene()
    found.tick()
    return found


def leads(server: Server) -> bool:
    try:
        return bool(server.elector.leadership())
    except LockLost:
        return False


def elect(scene: Scene, *servers: Server) -> Server:
    """Let them take part until one leads."""
    for _ in range(40):
        scene.tick()
        for server in servers:
            if server.elector.lock is None or not server.elector.lock.session or leads(server):
                server.candidate.step()
            if leads(server):
                return server
    raise AssertionError("nobody leads")


def run(
    scene: Scene, server: Server, until: Callable[[], bool], evacuating: Evacuating | None = None
) -> None:
    """Let the leader work until something holds."""
    for _ in range(200):
        if until():
            return
        scene.tick()
        server.candidate.step()
        server.leading.step()
        while evacuating and evacuating.step():
            pass
    raise AssertionError("it did not happen")


# Who leads


def test_a_server_that_is_worse_off_than_most_gives_up_the_lead(scene: Scene) -> None:
    first, second = Server(scene, "s1"), Server(scene, "s2")
    assert elect(scene, first) is first
    scene.own["s1"] = {"mgmt": Own.WELL, "storage": Own.CUT}
    scene.tick()
    assert not first.candidate.step()
    assert "storage" in first.candidate.unfit
    assert not leads(first)
    assert elect(scene, second) is second
    assert not first.candidate.step()
    scene.own["s1"] = scene.own["s2"]
    scene.tick()
    assert first.candidate.step() and not first.candidate.unfit


def test_where_nobody_is_well_anybody_may_lead(scene: Scene) -> None:
    for server in SERVERS:
        scene.own[server] = {"mgmt": Own.WELL, "storage": Own.SILENT}
    scene.tick()
    server = Server(scene, "s1")
    assert elect(scene, server) is server


def test_a_server_that_sees_few_others_does_not_take_part(scene: Scene) -> None:
    server = Server(scene, "s1")
    assert server.candidate.step()
    alone = {
        name: {"s1": Member.ALIVE, "s2": Member.FAILED, "s3": Member.FAILED} for name in NETWORKS
    }
    entry = scene.kv.get(keys.HA_SIGHTINGS + "s1")
    assert entry is not None
    body = entry.json() | {"seq": 999, "members": alone}
    scene.kv.put(keys.HA_SIGHTINGS + "s1", json.dumps(body))
    assert not server.candidate.step()
    assert "mgmt" in server.candidate.unfit


# What it does


def test_hosts_are_opened_though_no_login_to_nova_is_stored(scene: Scene) -> None:
    server = Server(scene, "s1")
    evacuating = Evacuating(server.leading, lambda: None, scene.time.now)
    elect(scene, server)
    run(
        scene, server, lambda: all(scene.leases[host].phase is Phase.OPEN for host in HOSTS),
        evacuating,
    )  # fmt: skip
    entry = scene.kv.get(keys.HA_EVACUATIONS + "h1")
    assert entry is not None and load(Progress, entry.value).said == NO_LOGIN
    assert evacuating.trouble == NO_LOGIN
    run(scene, server, lambda: scene.record("h1").stage is Stage.IN_SERVICE, evacuating)
    scene.deaf = set(HOSTS)
    for host in HOSTS:
        empty = replace(scene.leases[host], seq=1000, vms=())
        scene.kv.put(keys.HA_LEASES + host, dump(empty))
    run(scene, server, lambda: not evacuating.trouble, evacuating)  # as before there is a cloud
    assert server.leading.step() in (POLL_SECONDS, BUSY_SECONDS)


def test_vms_of_a_dead_host_wait_for_a_login(scene: Scene) -> None:
    server, nova = Server(scene, "s1"), FakeNova()
    login: list[Nova | None] = [None]
    evacuating = Evacuating(server.leading, lambda: login[0], scene.time.now)
    elect(scene, server)
    run(scene, server, lambda: scene.leases["h2"].phase is Phase.OPEN, evacuating)
    down = Record("h2", Stage.EVACUATING, 9, "1-h2", reason="lost", confirmed="ann")
    scene.kv.put(keys.HA_HOSTS + "h2", dump(down))
    scene.deaf = {"h2"}
    for _ in range(10):
        scene.tick()
        server.candidate.step()
        server.leading.step()
        evacuating.step()
    assert scene.record("h2").stage is Stage.EVACUATING
    login[0] = nova
    run(scene, server, lambda: any(c.verb is Verb.FORCE_DOWN for c in nova.asked), evacuating)


def test_who_only_observes_writes_and_orders_nothing(scene: Scene) -> None:
    server = Server(scene, "s1", Mode.OBSERVE)
    elect(scene, server)
    for _ in range(20):
        scene.tick()
        server.candidate.step()
        server.leading.step()
    assert server.leading.held_epoch is not None and server.leading.held_epoch.loop.situations
    assert scene.kv.keys(keys.HA_HOSTS) == scene.kv.keys(keys.HA_ORDERS) == ()


def test_hosts_in_maintenance_are_left_alone_and_a_pause_counts_for_all(scene: Scene) -> None:
    server = Server(scene, "s1")
    elect(scene, server)

    def away() -> set[str]:
        for _ in range(3):
            scene.tick()
            server.leading.step()
        assert server.leading.held_epoch is not None
        return {
            host for host, case in server.leading.held_epoch.loop.situations.items() if case.away
        }

    scene.deaf = set(HOSTS)  # so that there is a case of each
    assert away() == set()
    scene.wish("h2", "maintenance")
    assert away() == {"h2"}
    scene.kv.put(keys.HA_PAUSE_KEY, json.dumps({"who": "ann@desk", "why": "new switches"}))
    assert away() == {"h1", "h2"}
    assert server.leading.paused == "paused by ann@desk: new switches"
    scene.kv.delete(keys.HA_PAUSE_KEY)
    assert away() == {"h2"}
    assert server.leading.paused == ""


@pytest.mark.parametrize("content", [b"", b"[]", b"{}", b'{"who": "ann"}'])
def test_a_pause_that_cannot_be_read_is_one(content: bytes) -> None:
    assert reason(content) == "paused by an operator"


# What it survives


def test_each_epoch_begins_anew(scene: Scene) -> None:
    server = Server(scene, "s1")
    elect(scene, server)
    server.leading.step()
    first = server.leading.held_epoch
    server.leading.step()
    assert server.leading.held_epoch is first is not None
    scene.states["mgmt"].end_session(server.elector.leadership().session)
    elect(scene, server)
    for _ in range(10):
        scene.tick()
        server.candidate.step()
        server.leading.step()
    second = server.leading.held_epoch
    assert second is not None and second.store.epoch == first.store.epoch + 1
    assert [desk.closed for desk in server.desks] == [True, False]


def test_a_host_that_is_switched_off_while_it_boots_has_the_bmc_it_had(scene: Scene) -> None:
    """Its first lease does not name the BMC yet, and no other one comes: who else could tell?"""
    server = Server(scene, SERVERS[0])
    host = HOSTS[0]
    elect(scene, server)
    server.leading.step()
    (desk,) = server.desks
    assert desk.guid(host) == f"guid-{host}"
    scene.leases[host] = replace(scene.leases[host], boot_id=f"2-{host}", bmc_guid="")
    scene.tick()
    server.leading.step()
    assert server.leading.held_epoch is not None
    lease = server.leading.held_epoch.store.lease(host)
    assert lease is not None and lease.bmc_guid == ""
    assert desk.guid(host) == f"guid-{host}"


def test_an_outage_of_consul_is_survived(scene: Scene) -> None:
    server = Server(scene, "s1")
    elect(scene, server)
    server.leading.step()
    mgmt = server.agents["mgmt"]
    for count in range(1, 12):
        mgmt.line.faults = [Fault.ANSWER_LOST] * count  # type: ignore[attr-defined]
        server.leading.step()
        mgmt.line.faults = []  # type: ignore[attr-defined]
        scene.tick()
        server.candidate.step()
    run(scene, server, lambda: scene.record("h1").stage is Stage.UNFENCING)


def test_a_dead_network_holds_nobody_up(scene: Scene) -> None:
    server = Server(scene, "s1")
    elect(scene, server)
    server.agents["storage"].line.faults = [Fault.UNREACHABLE] * 1000  # type: ignore[attr-defined]
    run(scene, server, lambda: scene.record("h1").stage is Stage.UNFENCING)
    left = len(server.agents["storage"].line.faults)  # type: ignore[attr-defined]
    for _ in range(12):  # six seconds
        scene.tick()
        server.leading.step()
    assert left - len(server.agents["storage"].line.faults) <= 3  # type: ignore[attr-defined]


@pytest.mark.parametrize(
    ("key", "content"),
    [("bob/cluster", "{"), ("bob/cluster", '{"inventory": {}}'), ("bob/nodes/h1", "[]")],
)
def test_a_damaged_description_of_the_cluster_is_no_end(
    scene: Scene, key: str, content: str
) -> None:
    server = Server(scene, "s1")
    elect(scene, server)
    good = scene.kv.get(key)
    assert good is not None
    scene.kv.put(key, content)
    scene.tick()
    server.leading.step()
    scene.kv.put(key, good.value)
    run(scene, server, lambda: scene.record("h1").stage is Stage.UNFENCING)


# Nova


@dataclass
class FakeNova:
    """It knows one VM on every host; `broken` hosts give errors."""

    looked: list[str] = field(default_factory=list)
    asked: list[Call] = field(default_factory=list)
    broken: dict[str, BobError] = field(default_factory=dict)
    known: frozenset[str] = frozenset(HOSTS)
    refusal: BobError | None = None

    def hosts(self) -> frozenset[str]:
        if self.refusal:
            raise self.refusal
        return self.known

    def renew_token(self, within: float) -> None:
        pass

    def look(self, host: str) -> HostFacts:
        self.looked.append(host)
        if host in self.broken:
            raise self.broken[host]
        service = Service(host, host, True, str(len(self.looked)), False, True)
        return HostFacts(service, (Vm(f"vm-{host}", "web", VmState.ACTIVE),))

    def do(self, call: Call) -> None:
        self.asked.append(call)


def test_one_host_that_nova_does_not_tell_about_holds_no_other_up(scene: Scene) -> None:
    server, nova = Server(scene, "s1"), FakeNova()
    nova.broken = {"h1": Unreachable("Nova does not answer", sent=True)}
    evacuating = Evacuating(server.leading, lambda: nova, scene.time.now)
    elect(scene, server)
    run(scene, server, lambda: scene.leases["h2"].phase is Phase.OPEN, evacuating)
    assert scene.leases["h1"].phase is Phase.FENCED
    assert evacuating.facts["h2"].vms[0].name == "web"
    nova.broken = {"h1": Refused("no", status=403)}
    scene.tick()
    server.leading.step()
    evacuating.step()
    nova.broken = {}
    run(scene, server, lambda: scene.leases["h1"].phase is Phase.OPEN, evacuating)


def test_a_login_that_works_no_more_is_known_before_it_is_needed(scene: Scene) -> None:
    server, nova = Server(scene, "s1"), FakeNova()
    login: list[Nova | None] = [nova]
    evacuating = Evacuating(server.leading, lambda: login[0], scene.time.now)
    elect(scene, server)
    run(scene, server, lambda: scene.record("h1").stage is Stage.IN_SERVICE, evacuating)

    def trouble() -> str:
        for _ in range(130):  # a good minute
            scene.tick()
            server.candidate.step()
            server.leading.step()
            evacuating.step()
        return evacuating.trouble

    assert trouble() == ""
    nova.refusal = Refused("the password is wrong", status=401)
    assert "the password is wrong" in trouble()
    nova.refusal = None
    assert trouble() == ""
    nova.known = frozenset({"h1"})
    assert trouble() == "Nova knows no compute host h2"
    login[0] = None
    assert trouble() == NO_LOGIN


@pytest.mark.parametrize(
    ("vm", "runs", "refusal", "kept"),
    [
        ("vm-h1", False, None, True),
        ("vm-h1", True, None, False),
        ("deleted", False, None, False),
        ("deleted", False, Refused("no", status=403), True),
    ],
)
def test_a_note_on_a_vm_ends_when_it_runs_or_is_gone(scene, vm, runs, refusal, kept):
    server, nova = Server(scene, "s1"), FakeNova()
    evacuating = Evacuating(server.leading, lambda: nova, scene.time.now)
    elect(scene, server)
    run(scene, server, lambda: all(scene.leases[e].phase is Phase.OPEN for e in HOSTS), evacuating)
    run(scene, server, lambda: not server.leading.held_epoch.loop.situations, evacuating)

    def stored():
        return load(Progress, scene.kv.get(keys.HA_EVACUATIONS + "h1").value)

    scene.kv.put(keys.HA_EVACUATIONS + "h1", dump(replace(stored(), left={vm: "web: down"})))
    lease = replace(scene.leases["h1"], seq=1000, vms=(ending(vm),) * runs)
    scene.kv.put(keys.HA_LEASES + "h1", dump(lease))
    nova.broken, nova.looked = {"h1": refusal} if refusal else {}, []
    evacuating = Evacuating(server.leading, lambda: nova, scene.time.now)
    server.leading.step()
    for _ in range(3):
        evacuating.step()
    assert (bool(stored().left), nova.looked) == (kept, ["h1"])


def test_a_follower_keeps_its_token_valid_and_changes_nothing(scene: Scene) -> None:
    server, nova, calls = Server(scene, "s1"), FakeNova(), []
    nova.renew_token = calls.append
    evacuating = Evacuating(server.leading, lambda: nova, scene.time.now)
    began = scene.time.now()
    while scene.time.now() - began < 1.5 * TOKEN_SECONDS:
        assert not evacuating.step()
        scene.tick()
    assert len(calls) == 2
    assert min(calls) > TOKEN_SECONDS
    assert (nova.looked, nova.asked) == ([], [])


def test_a_nova_that_hangs_does_not_keep_the_leader_from_looking(scene: Scene) -> None:
    server, nova, answer = Server(scene, "s1"), FakeNova(), threading.Event()
    look = nova.look

    def slow(host: str) -> HostFacts:
        answer.wait(60)
        return look(host)

    nova.look = slow  # type: ignore[method-assign]
    evacuating = Evacuating(server.leading, lambda: nova, scene.time.now)
    elect(scene, server)
    run(scene, server, lambda: scene.record("h1").stage is Stage.UNFENCING)
    asking = threading.Thread(target=evacuating.step)
    asking.start()
    scene.deaf = {"h2"}
    run(scene, server, lambda: ("h2", None) in server.desks[-1].wanted)
    assert asking.is_alive()
    answer.set()
    asking.join(60)
    assert not asking.is_alive()


def test_a_slow_nova_is_polled_at_most_half_of_the_time(scene: Scene) -> None:
    server, nova, spans = Server(scene, "s1"), FakeNova(), []
    evacuating = Evacuating(server.leading, lambda: nova, scene.time.now)

    def tick() -> None:
        scene.tick()
        server.candidate.step()
        server.leading.step()

    def slow(host: str) -> HostFacts:
        if host == "h1":
            began = scene.time.now()
            for _ in range(8):
                tick()
            spans.append((began, scene.time.now()))
        return HostFacts(Service(host, host, False, "", False, True))

    nova.look = slow
    elect(scene, server)
    for _ in range(60):
        tick()
        evacuating.step()
    (began, ended), (again, _) = spans[-2:]
    assert again - ended >= ended - began


def test_vms_that_are_down_go_first(scene: Scene) -> None:
    server, nova = Server(scene, "s1"), FakeNova()
    evacuating = Evacuating(server.leading, lambda: nova, scene.time.now)
    elect(scene, server)
    run(scene, server, lambda: scene.record("h1").stage is Stage.UNFENCING)
    stored = scene.record("h2")
    down = replace(stored, stage=Stage.EVACUATING, number=9, boot_id="1-h2", reason="lost")
    scene.kv.put(keys.HA_HOSTS + "h2", dump(down))
    scene.deaf = {"h2"}
    server.leading.step()
    evacuating.step()
    assert nova.looked == ["h2"]
    evacuating.step()
    assert nova.looked == ["h2", "h1"]  # its next turn comes a second later


def test_another_login_is_used_at_once(scene: Scene) -> None:
    server, old, new = Server(scene, "s1"), FakeNova(), FakeNova()
    old.broken = {host: Refused("the password is wrong", status=401) for host in HOSTS}
    login: list[Nova] = [old]
    evacuating = Evacuating(server.leading, lambda: login[0], scene.time.now)
    elect(scene, server)
    run(scene, server, lambda: bool(old.looked), evacuating)
    login[0] = new
    run(scene, server, lambda: scene.leases["h1"].phase is Phase.OPEN, evacuating)
    assert scene.order("h1") is not None and scene.order("h1").wish is Command.OPEN  # type: ignore[union-attr]
