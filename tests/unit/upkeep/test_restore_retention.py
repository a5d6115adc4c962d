"""A restore keeps the current retention, because an older, shorter one would delete data."""

import pytest

from bob.backups import decide, records
from bob.backups.records import Policy, Status
from bob.keys import ROUTINES, SERVICES
from bob.monitoring.settings import SERVICE
from bob.paths import write_private
from bob.provision.secrets import complete, dump
from bob.services.catalogue import own_catalogue
from bob.services.configuration import store
from bob.state.operator_context import Context
from bob.upkeep.backup import keys, retention
from tests.fakes.fake_consul import FakeConsul
from tests.fakes.fake_consul_state import ConsulState
from tests.fakes.sim_clock import SimClock
from tests.unit.members.server_views import cluster

NAS = ROUTINES + records.scope("nas")
SHORT = Status(url="/a", period=86400, keep={"d": 2}, keep_deleted=9, absent={"web": 10}, limit=7)
LONG = Status(url="/a", period=3600, keep={"y": 5}, policies={"db": Policy(keep={"y": 10})})


@pytest.fixture
def restore(tmp_path, monkeypatch):
    """Takes the Consul from before a restore and the backup's, and returns the latter."""
    monkeypatch.setenv("BOB_STATE", str(tmp_path))
    context = Context.of(cluster(), ("n1",))
    write_private(context.folder / "inventory.json", cluster().model_dump_json().encode())
    write_private(context.folder / "secrets.json", dump(complete(None, cluster())))

    def run(present, restored, *, interrupted=False):
        for consul in (present, restored) if interrupted else (present,):
            monkeypatch.setattr(Context, "management", lambda *_, own=consul: own)
            *_, document = keys.before(context, 1000)
            write_private(context.folder / keys.BEFORE, document)
        monkeypatch.setattr(Context, "management", lambda *_: restored)
        for _ in range(2):
            keys.prevent_deletions(context, document)
            keys.keep_records(context, document)
        return restored

    return run


def having(target=None, **metrics):
    consul = FakeConsul(ConsulState(SimClock()))
    if target is not None:
        consul.kv.put(NAS, target.model_dump_json() if isinstance(target, Status) else target)
    if metrics:
        consul.kv.put(SERVICES + SERVICE, "{}")
        made = store.Generation(values=metrics)
        store.write(consul, lambda txn: txn.commit(), SERVICE, made, frozenset())
    return consul


@pytest.mark.parametrize("interrupted", [False, True])
def test_a_target_keeps_its_retention_and_gets_its_other_settings_back(restore, interrupted):
    found = records.read_all(restore(having(LONG), having(SHORT), interrupted=interrupted))["nas"]
    assert decide.rules(found) == decide.rules(LONG)
    assert (found.period, found.limit) == (SHORT.period, SHORT.limit)


def test_a_copy_goes_on_inheriting_the_retention_of_its_source(restore):
    found = restore(having(Status(url="/a", copy_of="main")), having(SHORT))
    assert records.read_all(found)["nas"].keep == {}


@pytest.mark.parametrize(
    "present",
    [None, b"", b"{", b"[]", b"\xff", Status(url="/a"), LONG.model_copy(update={"url": "/b"})],
    ids=["removed", "empty", "cut off", "a list", "binary", "added again", "another URL"],
)
def test_a_target_that_is_not_the_same_comes_from_the_backup(restore, present):
    assert records.read_all(restore(having(present), having(SHORT))) == {"nas": SHORT}


def test_a_newer_target_leaves_no_record(restore):
    assert records.read_all(restore(having(LONG), having())) == {}


@pytest.mark.parametrize("interrupted", [False, True])
def test_metrics_keep_their_retention_also_at_its_default(restore, interrupted):
    old = having(raw_days="1", hourly_days="7", buffer_size="64")
    found = restore(having(raw_days="90", buffer_size="99"), old, interrupted=interrupted)
    newest = store.newest(found, SERVICE)
    assert (newest.number, newest.values) == (2, {"raw_days": "90", "buffer_size": "64"})


@pytest.mark.parametrize("present", [{}, {"raw_days": "90"}], ids=["reinstalled", "unchanged"])
def test_otherwise_the_backups_configuration_of_metrics_stays(restore, present):
    newest = store.newest(restore(having(**present), having(raw_days="90")), SERVICE)
    assert (newest.number, newest.values) == (1, {"raw_days": "90"})


def test_the_retention_of_metrics_needs_no_rollout():
    parameters = own_catalogue().service(retention.MONITORING_SERVICE).parameters
    assert all(parameters[name].live for name in retention.OF_METRICS)
