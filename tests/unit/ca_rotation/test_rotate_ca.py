"""The operation against a fake Consul and fake agents, and the workstation's copy of the CAs."""

import json
from dataclasses import replace
from datetime import UTC, datetime
from unittest.mock import Mock

import pytest

from bob.ca_rotation import records, services, stage
from bob.ca_rotation.operations.rotate_ca import KIND
from bob.errors import BobError, DeadlinePassed, PreflightRefused
from bob.keys import AGENT_CAS, HA_NOVA_LOGIN_KEY, NEXT_CAS
from bob.members.servers import configure
from bob.operations.record import Request
from bob.operations.step import records_of
from bob.provision.ca_bundles import split
from bob.provision.certificates import load_or_create_authorities
from bob.services.specs import RecordedSpec, read_spec, write_spec
from bob.services.tls.endpoint import ca_certificate
from bob.services.tls.issuing import ensure_ca
from bob.state import operator_cas
from bob.state.cluster_records import ClusterRecords
from bob.state.operator_context import Context
from bob.upkeep.rotation import roll_out
from tests.unit.members.server_views import view
from tests.unit.services.node_agents import Agents
from tests.unit.services.service_world import World

NOW = datetime.now(UTC)
ALL, PREPARE = (Request(KIND.name, "c", {"prepare": each}) for each in (False, True))


def store(world, cas):
    for name, prefix in AGENT_CAS.items():
        world.consul.kv.put(f"{prefix}.pem", getattr(cas, name).certificate)
        world.consul.kv.put(f"{prefix}-key.pem", getattr(cas, name).key)


def operator(world):
    return Context.of(world.view().cluster, world.view().servers)


def kept(world):
    return load_or_create_authorities(operator(world).folder / "pki", "c", NOW)


@pytest.fixture
def world(monkeypatch, tmp_path):
    monkeypatch.setenv("BOB_STATE", str(tmp_path))
    for module in (configure, roll_out):
        monkeypatch.setattr(module, "wanted_files", lambda *_: ())
    monkeypatch.setattr(configure, "grant", lambda *_: None)
    made = World(("n1", "n2", "n3", "n4"))
    made.consul.acl = Mock()
    made.time.advance(60)
    store(made, kept(made))
    ensure_ca(made.consul, ClusterRecords(made.consul), "internal", NOW)
    return made


def cas(world):
    return records.current(world.context(ALL, "look"))


def rotate(world, request, ident, **agents):
    Agents(world, **agents)
    context = world.context(request, ident)
    steps = records_of(KIND.steps(request))
    context.operation = context.operation.model_copy(update={"steps": steps})
    world.engine(KIND, request, ident).run(ident, context)
    return cas(world)


def test_the_prepared_cas_are_the_ones_that_take_over(world):
    old = cas(world)
    login = {"ca": f"own\n{ca_certificate(world.consul, 'internal')}"}
    world.consul.kv.put(HA_NOVA_LOGIN_KEY, json.dumps(login))
    both, new = rotate(world, PREPARE, "op1"), rotate(world, ALL, "op2")
    for name, ca in both.items():
        assert split(ca.certificate) == [old[name].certificate, new[name].certificate]
        assert ca.key == old[name].key != new[name].key
    internal = ca_certificate(world.consul, "internal")
    assert internal.encode() == new["internal"].certificate
    assert world.consul.kv.get(HA_NOVA_LOGIN_KEY).json() == {"ca": f"own\n{internal}"}
    assert not world.consul.kv.keys(NEXT_CAS)
    assert all(ca.key != new[name].key for name, ca in rotate(world, ALL, "op3").items())


def test_a_node_that_misses_a_stage_stops_the_rotation_before_it_is_locked_out(world):
    old = cas(world)
    with pytest.raises(BobError, match="n4"):
        rotate(world, ALL, "op1", broken="n4")
    stopped = cas(world)
    assert all(ca.key == old[name].key for name, ca in stopped.items())
    stage.Stage("trust").undo(world.context(ALL, "op1"), None)
    assert b"unfinished" in world.consul.kv.get("health/reports/ca").value
    records.create_successors(context := world.context(ALL, "op2"), NOW)
    records.advance(context, "trust")
    assert cas(world) == stopped


def test_the_workstation_follows_a_rotation_but_not_an_old_backup(world):
    old = kept(world)
    rotate(world, ALL, "op1")
    new = ClusterRecords(world.consul).authorities()
    operator_cas.from_consul(operator(world), world.consul)
    store(world, old)
    operator_cas.from_consul(operator(world), world.consul)
    assert kept(world) == new != old


@pytest.mark.parametrize("fault", [{"down": ["n4"]}, {"states": {"n4": "maintenance"}}])
def test_every_node_has_to_be_in_service(fault):
    with pytest.raises(PreflightRefused, match="n4"):
        KIND.check(ALL, view(**fault))


def test_outside_clients_get_their_chance_first():
    serving = replace(view(), services={"haproxy": {"count": 3}})
    prepared = replace(serving, routines={"ca": {"done": ["trust"]}})
    cases = (ALL, serving), (PREPARE, serving), (ALL, prepared), (ALL, view())
    assert [len([*KIND.guards(*case)]) for case in cases] == [1, 0, 0, 0]
    assert (bool(KIND.done(PREPARE, prepared)), KIND.done(ALL, prepared)) == (True, "")


def test_a_service_with_a_failing_instance_is_not_restarted(world):
    write_spec(ClusterRecords(world.consul), "nova", RecordedSpec(count=2))
    degraded = replace(world.view(), failing=(Mock(node="n1", service_name="nova"),))
    context = replace(world.context(ALL, "op1"), look=lambda *_: degraded)
    with pytest.raises(DeadlinePassed, match="nova healthy"):
        services.restart(context, "nova", "trust")
    assert read_spec(world.consul, "nova").restarts == 0
