"""The upgrade of a cloud with the leader lost before each of its writes in turn.

The steps, Nomad's jobs and Consul's records are real code on fakes. The database is a model: the
version of its schemas, and its backup.
"""

from __future__ import annotations

import itertools
import json
from types import SimpleNamespace

import pytest

from bob.cloud.operations.upgrade_cloud import UpgradeCloud
from bob.cloud.upgrade import commands, outage, preparing, schemas
from bob.cloud.upgrade.plan import UpgradePlan
from bob.errors import BobError, LockLost, Permanent, PreflightRefused
from bob.keys import CLUSTER_KEY, HA_PAUSE_KEY
from bob.operations.engine import Engine
from bob.operations.kind import submit
from bob.operations.record import ConsulStore, Request, State
from bob.operations.step import DONE, needed
from bob.operations.tasks import Tasks
from bob.operations.watch import failure
from bob.services.catalogue import Catalogue
from bob.services.operations.deploy import Deploy
from bob.services.release import release_of
from bob.services.specs import write_spec
from bob.state.cluster_records import ClusterRecords
from tests.unit.services.service_world import Leader, Quiet, World

SERVICES = {
    "mariadb": "count: 3\nstays: true\nmajority: true",
    "rabbitmq": "count: 3\nstays: true\nmajority: true",
    "nova": "count: 2\ndepends: [mariadb, rabbitmq]\n"
    "upgrade: {migrate: [sync], check: check, reload: [t]}",
    "compute": "count: {per_node: 1}\ndepends: [nova]",
    "redis": "count: 1",
}
JOB = """\
job "[[ service.name ]]" {
  group "[[ service.name ]]" {
    count = [[ service.count ]]
    task "t" { driver = "docker" image = "[[ image ]]" }
  }
}
"""
PATH = ["zed", "2023.1", "2024.1", "2025.1"]
HOPS = {"migrate-2023-1": "2023.1", "migrate-2024-1": "2024.1"}


class Cloud(World):
    def __init__(self, directory, monkeypatch):
        super().__init__(("n1", "n2", "n3"))
        for name, more in SERVICES.items():
            (directory / name).mkdir(exist_ok=True)
            text = f"title: t\ndriver: docker\npull: {name}\n{more}\n"
            (directory / name / "service.yaml").write_text(text)
            (directory / name / "job.nomad.hcl.j2").write_text(JOB)
        self.catalogue = Catalogue(directory)
        record = self.consul.kv.get(CLUSTER_KEY).json()
        record["inventory"]["compute_ha"] = {"isolation": "keep"}
        self.consul.kv.put(CLUSTER_KEY, json.dumps(record))
        params = {"images": {name: f"{name}:zed" for name in SERVICES}, "release": "zed"}
        self.carry_out(Deploy(self.catalogue), Request("deploy", "compute redis", params), "op0")
        self.schema, self.backup, self.fails_at, self.lives = "zed", None, "", None
        self.kind = UpgradeCloud(self.catalogue)
        backup = SimpleNamespace(
            probe=lambda _: DONE if self.backup else needed(""), apply=self.back_up,
            undo=lambda *_: None,
        )  # fmt: skip
        monkeypatch.setattr("bob.operations.kind.kind_of", lambda _: self.kind)
        monkeypatch.setattr(preparing, "MakeBackup", lambda: backup)
        monkeypatch.setattr(preparing.Images, "_pull", lambda *_: None)
        monkeypatch.setattr(outage, "await_hypervisors", lambda *_: None)
        monkeypatch.setattr(schemas, "restore", self.restore)
        monkeypatch.setattr(commands.Commands, "carry_out", self.run_commands)
        monkeypatch.setattr(Tasks, "start", lambda *_: None)
        monkeypatch.setattr(Tasks, "wait", lambda *_: {})
        self.reloaded = set()
        monkeypatch.setattr(self.nomad.rollouts, "reload", self.reload)

    def reload(self, allocation, task):
        self.write()
        assert self.running_on("compute") and self.spec("compute").release == "epoxy"
        self.reloaded.add((allocation, task))

    def assert_stopped(self):
        assert not self.running_on("nova") and not self.running_on("compute")
        assert self.consul.kv.get(HA_PAUSE_KEY)

    def back_up(self, *_):
        self.write()
        self.backup = self.schema

    def restore(self, *_):
        self.write()
        self.assert_stopped()
        self.schema = self.backup

    def run_commands(self, _catalogue, runs, _deadline):
        self.write()
        run = runs["nova"]
        version = {"nova:epoxy": "2025.1", "nova:zed": "zed"}.get(run.image, run.image)
        if "sync" not in run.commands:
            assert version == self.schema and self.running_on("nova")
            if self.fails_at == f"check {version}":
                raise Permanent("nova failed")
            return
        self.assert_stopped()
        assert self.backup == "zed"
        if self.fails_at == version:
            self.schema = "half migrated" if self.schema in PATH[:-1] else self.schema
            raise Permanent("nova failed")
        assert PATH.index(version) - PATH.index(self.schema) in (0, 1)
        self.schema = version

    def write(self):
        """Raises once, when the leader's writes are used up."""
        if self.lives is not None:
            self.lives -= 1
            if self.lives < 0:
                self.lives = None
                raise LockLost("another agent leads")

    def commit(self, txn):
        self.write()
        return txn.commit()

    def leadership(self):
        return Leader().leadership()

    def upgrade(self, release="epoxy", lives=None):
        images = {name: f"{name}:epoxy" for name in SERVICES}
        plan = UpgradePlan(source="zed", release=release, images=images, hop_images=HOPS)
        request = Request(self.kind.name, "c1", plan.params())
        ident = submit(ConsulStore(self.consul), request, self.view()).operation.id
        store = ConsulStore(self.consul, self, clock=self.clock)
        self.lives, self.nomad.http.before_write = lives, self.write
        for _ in range(5):
            operation, _ = store.read(ident)
            if operation.state in (State.DONE, State.ABORTED, State.FAILED):
                return operation
            context = self.context(request, ident)
            context.operation, context.leader = operation, self
            engine = Engine(store, self.kind.steps(request), Quiet(), self.clock)
            try:
                (engine.abort if operation.state is State.ABORTING else engine.run)(ident, context)
            except BobError as error:
                self.said.append(str(error))
        raise AssertionError(self.said[-5:])

    def assert_runs(self, release):
        assert release_of(self.consul) == release
        assert len(self.reloaded) == {"zed": 0, "epoxy": self.spec("nova").count}[release]
        assert self.schema == {"zed": "zed", "epoxy": "2025.1"}[release]
        assert self.consul.kv.get(HA_PAUSE_KEY) is None
        for name in SERVICES:
            spec = self.spec(name)
            assert (spec.image, spec.release) == (f"{name}:{release}", release)
            assert spec.image in self.job(name)["Definition"]
            assert len(self.running_on(name)) == spec.count


@pytest.fixture
def new_cloud(tmp_path, monkeypatch):
    return lambda: Cloud(tmp_path, monkeypatch)


@pytest.mark.parametrize("fails_at", ["", "check zed", "2023.1", "2025.1"])
def test_a_leader_may_be_lost_before_any_write(new_cloud, fails_at):
    for lives in itertools.count():
        cloud = new_cloud()
        cloud.fails_at = fails_at
        ended = cloud.upgrade(lives=lives)
        assert ended.state is (State.ABORTED if fails_at else State.DONE), (lives, cloud.said[-3:])
        cloud.assert_runs("zed" if fails_at else "epoxy")
        if fails_at:
            assert "rolled back after a failure" in str(failure(ended))
            assert "nova failed" in str(failure(ended))
        if cloud.lives is not None:  # it outlived the operation
            break
    assert lives > 8


def test_after_the_point_of_no_return_a_failure_waits_for_the_operator(new_cloud):
    cloud = new_cloud()
    cloud.fails_at = "check 2025.1"
    ended = cloud.upgrade()
    assert ended.state is State.FAILED and not ended.abortable
    cloud.assert_runs("epoxy")


def test_no_service_can_be_rolled_back_to_the_old_release(new_cloud):
    cloud = new_cloud()
    cloud.upgrade()
    assert [name for name in SERVICES if cloud.spec(name).before] == []


def test_an_operators_pause_of_compute_ha_stays(new_cloud):
    cloud = new_cloud()
    cloud.consul.kv.put(HA_PAUSE_KEY, b'{"who": "root"}')
    assert cloud.upgrade().state is State.DONE
    assert cloud.consul.kv.get(HA_PAUSE_KEY).value == b'{"who": "root"}'


def test_patches_stop_no_job_and_migrate_nothing(new_cloud, monkeypatch):
    cloud = new_cloud()
    monkeypatch.setattr(cloud.nomad.jobs, "deregister", lambda *_, **__: pytest.fail("stopped"))
    assert cloud.upgrade("zed").state is State.DONE
    assert (cloud.schema, cloud.backup) == ("zed", "zed")
    assert all(f"{name}:epoxy" in cloud.job(name)["Definition"] for name in SERVICES)


def test_jobs_of_an_older_bob_are_refused(new_cloud):
    cloud = new_cloud()
    old = cloud.spec("nova").model_copy(update={"definition": "older"})
    write_spec(ClusterRecords(cloud.consul, cloud.commit), "nova", old)
    with pytest.raises(PreflightRefused, match="older version of Bob deployed nova"):
        cloud.upgrade()
