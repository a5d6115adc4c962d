"""The robot's work on a cluster's workers, while a service of the cloud fails."""

from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from bob.clients.openstack import Client
from bob.errors import LockLost, Temporary, UsageError
from bob.keys import CA_CERTIFICATES
from bob.project_services.k8s import fitting, keeping, watching
from bob.project_services.k8s.machines import Machines
from bob.project_services.k8s.workers import Vm
from bob.project_services.netns.decide import Host
from bob.services.tls.endpoint import INTERNAL_CA
from bob.state.cluster_records import ClusterRecords
from sidecars.k8s.records import DEAD
from sidecars.netns.records import Status
from tests.fakes.fake_consul import FakeConsul
from tests.fakes.fake_consul_state import ConsulState
from tests.fakes.sim_clock import SimClock
from tests.unit.project_services.k8s_records import SPEC, running, worker


def keeper_of(cluster):
    keeper = keeping.Keeper(Mock(), cluster.spec)
    keeper._state, keeper._api, keeper._published = cluster.state, Mock(), None
    keeper._facts = keeping.Facts({}, Status(), {}, {}, paused=False, acted=0)
    return keeper


def test_only_the_attachments_of_the_deleted_vm_are_freed():
    attached = {"a": "vm1", "b": "vm2"}

    def ask(method, path, version, *_):
        assert version == "3.27"
        if method == "DELETE":
            del attached[path.removeprefix("/attachments/")]
        found = [{"id": ident, "instance": vm} for ident, vm in attached.items()]
        return Mock(json=lambda: {"attachments": found})

    api = Client({}, before_write=Mock(side_effect=[LockLost("no longer the leader"), None]))
    api.service = lambda _: SimpleNamespace(ask=ask)
    machines = Machines(Mock(api=api, **{"own.return_value": []}), None, SPEC)
    with pytest.raises(LockLost):
        machines.release(worker(1))
    assert len(attached) == 2
    machines.release(worker(1))
    assert attached == {"b": "vm2"}


def test_a_vm_that_was_deleted_on_a_silent_host_is_not_dead_until_that_is_fenced(monkeypatch):
    machines = Mock(look=lambda *_: {})
    monkeypatch.setattr(keeping, "Machines", lambda *_: machines)
    keeper = keeper_of(running([worker(1, host="n1")], workers=0))
    keeper._facts = replace(keeper._facts, hosts={"n1": Host(reports=False)})
    keeper._keep_workers()
    assert keeping.orders(keeper.cluster).workers and not machines.release.called
    keeper._facts = replace(keeper._facts, fenced={"n1": False})
    keeper._keep_workers()
    assert not keeping.orders(keeper.cluster).workers and machines.release.called


@pytest.mark.parametrize(("failing", "servers"), [("release", ["vm1", "vm2"]), ("create", [""])])
def test_a_dead_workers_release_and_replacement_do_not_wait_for_each_other(
    monkeypatch, failing, servers
):
    machines = Mock(look=lambda *_: {}, port=lambda _: ("port", "address"), create=lambda *_: "vm2")
    setattr(machines, failing, Mock(side_effect=Temporary("it is down")))
    monkeypatch.setattr(keeping, "Machines", lambda *_: machines)
    monkeypatch.setattr(keeping.jobs, "user_data", lambda *_: "")
    cluster = running([worker(1, stage=DEAD)], workers=1)
    keeper = keeper_of(cluster)
    with pytest.raises(Temporary):
        keeper._keep_workers()
    assert [each.server for each in keeper.cluster.state.workers] == servers


def test_a_worker_on_a_saturated_host_gets_longer(monkeypatch):
    cluster = running([worker(1, host="busy"), worker(2, host="calm")], {})
    monkeypatch.setattr(keeping.Keeper, "cluster", cluster)
    monkeypatch.setattr(keeping, "saturated_hosts", lambda _: {"busy": True})
    keeper, vms = keeper_of(cluster), {1: Vm("vm1"), 2: Vm("vm2")}
    for now, failed in {
        0: set(),
        keeping.FAILED_SECONDS: {2},
        keeping.JOIN_SECONDS: {1, 2},
    }.items():
        monkeypatch.setattr(keeping, "time", Mock(monotonic=Mock(return_value=now)))
        assert keeper._failed(vms) == failed


@pytest.mark.parametrize(
    ("agents", "is_routed"),
    [
        ([(True, "standby"), (True, "active")], True),
        ([(True, None)], True),
        ([(True, "standby"), (False, "active")], False),
        ([], False),
    ],
)
def test_a_router_needs_an_active_agent(agents, is_routed):
    tenant = Mock(
        own=lambda *_, **__: [{"router_id": "r"}], get=lambda *_: {"admin_state_up": True}
    )
    tenant.api.ask.return_value = {
        "agents": [{"alive": alive, "ha_state": state} for alive, state in agents]
    }
    with nullcontext() if is_routed else pytest.raises(UsageError, match="no host"):
        fitting.check_router(tenant, "10.0.0.1")


def test_a_controller_gets_each_stage_of_a_ca_rotation_at_once(monkeypatch):
    consul, given = FakeConsul(ConsulState(SimClock())), []

    def log_in(api, _):
        given.append(api.login["ca"])
        return {}

    def connect(_):
        return Mock(login={"ca": consul.kv.get(CA_CERTIFICATES + INTERNAL_CA).value.decode()})

    monkeypatch.setattr(keeping.access, "controller_login", log_in)
    monkeypatch.setattr(keeping.access, "in_project", lambda api, _: api.login)
    monkeypatch.setattr(keeping.access, "admins", lambda api, spec, known: known)
    monkeypatch.setattr(keeping.jobs, "sync", Mock())
    monkeypatch.setattr(watching.records, "specs", lambda _: [SPEC])
    monkeypatch.setattr(watching.Watcher, "_facts", lambda _: keeper_of(running([]))._facts)
    store = ClusterRecords(consul, lambda txn: txn.commit())
    watcher = watching.Watcher(keeping.Clients(consul, store, Mock(), connect))
    for ca in ("old", "old", "old new", "new"):
        consul.kv.put(CA_CERTIFICATES + INTERNAL_CA, ca)
        watcher.step()
    assert given == ["old", "old new", "new"]


def test_the_jobs_of_all_former_members_are_purged(monkeypatch):
    monkeypatch.setattr(keeping.jobs, "sync", sync := Mock())
    state = (cluster := running()).state
    members = [replace(each, number=2 * each.number) for each in state.members]
    keeper_of(replace(cluster, state=replace(state, members=members, last_member=6)))._run_jobs()
    assert sync.call_args.args[-1] == [1, 3, 5]
