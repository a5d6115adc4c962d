"""A restore does not roll back environments and Kubernetes clusters, so it keeps their records."""

from dataclasses import replace

import pytest

from bob.environments.record import Environment
from bob.keys import ENVIRONMENTS, K8S_CLUSTERS, K8S_STATES, LEADER_KEY
from bob.paths import write_private
from bob.provision.secrets import complete, dump
from bob.state.operator_context import Context
from bob.upkeep.backup import keys
from sidecars.netns.records import GROUPS, KUBERNETES, PLACEMENTS, Group, Placement
from tests.fakes.fake_consul import FakeConsul
from tests.fakes.fake_consul_state import ConsulState
from tests.fakes.sim_clock import SimClock
from tests.unit.members.server_views import cluster
from tests.unit.project_services.k8s_records import SPEC, running

OLD = b"of the backup"
TRIAL, STATE, WANTED = ENVIRONMENTS + "trial", K8S_STATES + SPEC.id, K8S_CLUSTERS + SPEC.id
ENVIRONMENT = Environment(
    name="trial", id="1", expires=100, images=(), server={}, flavor={}, public_key=""
)
SHOP = {
    STATE: running().state.dump(),
    GROUPS + SPEC.group: Group(KUBERNETES, "shop", "p1", "subnet", "", "", {}).dump(),
    PLACEMENTS + SPEC.group: Placement("shop").dump(),
    WANTED: SPEC.dump(),
}
PRESENT = {TRIAL: ENVIRONMENT.model_dump_json().encode(), **SHOP}


@pytest.fixture
def consul():
    return FakeConsul(ConsulState(SimClock()))


@pytest.fixture
def restore(consul, tmp_path, monkeypatch):
    """Takes the records from before a restore, and returns those that were kept, as written."""
    monkeypatch.setenv("BOB_STATE", str(tmp_path))
    monkeypatch.setattr(Context, "management", lambda *_: consul)
    context = Context.of(cluster(), ("n1",))
    write_private(context.folder / "inventory.json", cluster().model_dump_json().encode())
    write_private(context.folder / "secrets.json", dump(complete(None, cluster())))

    def run(present):
        for key, value in present.items():
            consul.kv.put(key, value)
        *_, document = keys.before(context, 0)
        for key in PRESENT:
            consul.kv.put(key, OLD)
        keys.prevent_deletions(context, document)
        keys.keep_records(context, document)
        found = sorted(map(consul.kv.get, PRESENT), key=lambda each: each.modify_index)
        return {each.key: each.value for each in found if each.value != OLD}

    return run


def test_they_are_kept_with_a_clusters_spec_last(restore):
    assert [*restore(PRESENT).items()] == [*PRESENT.items()]


@pytest.mark.parametrize("damage", [b"", b"{", b"[]", b"{}", b"\xff"])
@pytest.mark.parametrize(("key", "kept"), [(TRIAL, [*SHOP]), (STATE, [TRIAL]), (WANTED, [TRIAL])])
def test_a_damaged_record_comes_from_the_backup(restore, key, kept, damage):
    assert [*restore(PRESENT | {key: damage})] == kept


def test_a_state_that_the_robot_has_started_anew_comes_from_the_backup(restore):
    anew = replace(running().state, founded=False).dump()
    assert [*restore(PRESENT | {STATE: anew})] == [TRIAL]


@pytest.mark.parametrize("present", [PRESENT, {}])
def test_the_robots_term_ends_if_it_may_have_read_old_records(restore, consul, present):
    consul.kv.acquire(LEADER_KEY, b"n1", consul.session.create("robot", ttl=10, lock_delay=1))
    restore(present)
    assert bool(consul.kv.get(LEADER_KEY).session) == (not present)
