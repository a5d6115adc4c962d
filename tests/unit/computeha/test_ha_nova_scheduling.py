"""When the compute HA leader calls Nova, and how it copes with a Nova that fails or is slow."""

from __future__ import annotations

import threading
from dataclasses import dataclass, field, replace

import pytest

from bob import keys
from bob.clients.http import Refused, Unreachable
from bob.daemon.codec import dump, load
from bob.errors import BobError
from computeha.evacuation.facts import Call, HostFacts, Progress, Service, Verb, Vm, VmState
from computeha.leader.evacuator import LATER_SECONDS, NO_LOGIN, TOKEN_SECONDS, Evacuating, Nova
from computeha.leader.loop import BUSY_SECONDS
from computeha.leader.network_state import POLL_SECONDS
from computeha.model import Command, Phase, Record, Stage, ending
from tests.unit.computeha.serving_scene import (
    HOSTS,
    Scene,
    Server,
    elect,
    run,
)


@pytest.fixture
def scene() -> Scene:
    found = Scene()
    found.tick()
    return found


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


def test_the_notes_on_a_fenced_host_stay(scene):
    """Its last lease still lists the VM, which does not run."""
    server, nova = Server(scene, "s1"), FakeNova()
    evacuating = Evacuating(server.leading, lambda: nova, scene.time.now)
    elect(scene, server)
    run(scene, server, lambda: all(scene.leases[e].phase is Phase.OPEN for e in HOSTS), evacuating)
    scene.deaf = {"h1"}
    lease = replace(scene.leases["h1"], seq=1000, vms=(ending("vm-h1"),))
    scene.kv.put(keys.HA_LEASES + "h1", dump(lease))
    down = Record("h1", Stage.FENCED, 9, "1-h1", reason="lost")
    scene.kv.put(keys.HA_HOSTS + "h1", dump(down))
    vm = Vm("vm-h1", "web", VmState.ACTIVE, unfit="it has local disks")
    facts = HostFacts(Service("h1", "h1", False, "", True, False), (vm,))
    nova.look = lambda host: facts

    def notes():
        return load(Progress, scene.kv.get(keys.HA_EVACUATIONS + "h1").value).left

    run(scene, server, notes, evacuating)
    end = scene.time.now() + 1.5 * LATER_SECONDS
    run(scene, server, lambda: scene.time.now() > end or not notes(), evacuating)
    assert (scene.record("h1").stage, notes()) == (Stage.FENCED, {vm.id: "web: it has local disks"})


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

    nova.look = slow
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
    assert scene.order("h1").wish is Command.OPEN
