"""300 hosts with 12 disks each: no value takes half of Consul's limit."""

import json
import random
from types import SimpleNamespace

import pytest
from pydantic import ValidationError

from bob.clients.consul.txn import MAX_BYTES
from bob.errors import Temporary
from bob.keys import CLUSTER_KEY, STORAGE, STORAGE_REPORT_KEY
from bob.state.cluster_records import ClusterRecords, cluster_record
from bob.storage import record, report
from bob.storage.record import Storage
from inventory import Cluster
from tests.fakes.fake_consul import FakeConsul
from tests.fakes.fake_consul_state import ConsulState
from tests.fakes.fleet import storage_of, view_of, with_disks
from tests.fakes.sim_clock import SimClock


@pytest.fixture
def holder():
    consul = FakeConsul(ConsulState(SimClock()))
    return SimpleNamespace(consul=consul, records=ClusterRecords(consul))


def values(holder):
    return {entry.key: entry.value for entry in holder.consul.kv.list(STORAGE)}


def test_a_released_record_is_split_at_its_next_change_and_joined_when_it_shrinks(holder):
    old = storage_of(60)
    holder.consul.kv.put(record.RECORD, old.model_dump_json(indent=2))
    assert record.read(holder) == old
    assert record.update(holder, ready=True).osds == old.osds
    assert len(values(holder)) == 61
    with pytest.raises(ValidationError):  # so an older Bob never sees a Ceph without disks
        Storage.model_validate_json(values(holder)[record.RECORD])
    small = storage_of(3)
    record.change(holder, lambda _: small)
    assert [Storage.model_validate_json(each) for each in values(holder).values()] == [small]


def test_a_change_to_one_host_rewrites_one_shard(holder):
    large = storage_of(300)
    record.change(holder, lambda _: large)
    before, key = values(holder), next(iter(large.osds))
    assert max(map(len, before.values())) < MAX_BYTES / 2
    assert record.change(holder, lambda now: now.retiring([key])) == large.retiring([key])
    assert len(before.keys() ^ values(holder).keys()) == 2
    assert report.latest(holder.consul)[0] == large.retiring([key])


@pytest.mark.parametrize("lands", [False, True])
def test_a_write_that_times_out_loses_no_disk(holder, lands):
    large = storage_of(60)
    record.change(holder, lambda _: large)
    changed, done = large.retiring([next(iter(large.osds))]), []

    def commit(txn):
        done.append(txn.commit() if lands or not done else None)
        if len(done) == 2:  # the shard is first
            raise Temporary("timed out")
        return done[-1]

    holder.records = ClusterRecords(holder.consul, commit)
    with pytest.raises(Temporary):
        record.change(holder, lambda _: changed)
    assert record.read(holder) == (changed if lands else large)


def test_a_missing_shard_is_never_taken_for_a_host_without_disks(holder):
    record.change(holder, lambda _: storage_of(60))
    holder.consul.kv.delete(max(values(holder)))
    assert record.find(holder) is None
    with pytest.raises(ValueError, match="lacks osds/"):
        record.update(holder, ready=True)


def test_the_inventory_and_the_report_are_packed(holder):
    large = storage_of(300)
    cluster, chance = with_disks(view_of(300, {}).cluster, large), random.Random(2)
    said = report.Report(at=1, disks=[
        {**osd.model_dump(), "up": True, "taken": True, "used": chance.getrandbits(40)}
        for osd in large.osds.values()
    ])  # fmt: skip
    for key, text in ((CLUSTER_KEY, cluster_record(cluster)), (STORAGE_REPORT_KEY, said.dump())):
        assert len(text) < MAX_BYTES / 2
        holder.consul.kv.put(key, text)
    assert (holder.records.cluster(), report.latest(holder.consul)[1]) == (cluster, said)
    with pytest.raises(ValidationError):
        Cluster.model_validate(json.loads(cluster_record(cluster))["inventory"])
