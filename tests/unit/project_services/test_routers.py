"""The leader's check that routers are active."""

from unittest.mock import Mock

import pytest

from bob import keys
from bob.agent import project_services
from bob.errors import Temporary
from bob.project_services import routers
from healthcheck import records
from tests.fakes.fake_consul import FakeConsul
from tests.fakes.fake_consul_state import ConsulState
from tests.fakes.sim_clock import SimClock


class Neutron:
    def __init__(self, count):
        self.routers = [
            {"id": f"r{n}.", "name": "x\n", "admin_state_up": True, "external_gateway_info": {0: 0}}
            for n in range(count)
        ]
        self.down, self.asked, self.error = set(), 0, None

    def listed(self, *_):
        if self.error:
            raise self.error
        return self.routers

    def ask(self, _service, _method, path, **_):
        self.asked += 1
        state = "standby" if path.split("/")[2] in self.down else "active"
        return {"agents": [{"alive": True, "ha_state": state}]}


@pytest.fixture
def consul():
    made = FakeConsul(ConsulState(SimClock()))
    made.kv.put(f"{keys.SERVICES}neutron", "{}")
    return made


def leader(consul, neutron):
    """Return a function that runs some rounds of a new leader, and returns its finding."""
    services = project_services.ProjectServices(consul, Mock(), Mock(leads=True))
    services._api = lambda: neutron

    def after(rounds):
        for _ in range(rounds):
            services._check_routers()
        entry = consul.kv.get(keys.HEALTH_REPORTS + project_services.ROUTER_HOSTS)
        return records.parse(entry.value).findings[0].what if entry else ""

    return after


def test_a_failover_is_no_finding_but_a_lasting_fault_is(consul):
    after = leader(consul, neutron := Neutron(3))
    for down, rounds in (({"r1."}, routers.MISSES - 1), (set(), 1), ({"r1."}, routers.MISSES - 1)):
        neutron.down = down
        assert not after(rounds)
    assert after(1).endswith("'x\\n' (r1.)")
    neutron.down = set()
    assert not after(1)


@pytest.mark.parametrize("change", [{"admin_state_up": False}, {"external_gateway_info": None}])
def test_a_router_that_is_disabled_or_has_no_gateway_is_not_checked(consul, change):
    after = leader(consul, neutron := Neutron(1))
    neutron.down = {"r0."}
    assert after(routers.MISSES)
    neutron.routers[0] |= change
    assert not after(1)


def test_many_routers_are_checked_in_turns_although_some_stay_down(consul):
    after = leader(consul, neutron := Neutron(300))
    neutron.down = {f"r{n}." for n in range(30)}
    assert after(5).endswith("and others")
    neutron.down, neutron.asked = {"r299."}, 0
    assert after(rounds := 300 // routers.AT_ONCE + routers.MISSES).endswith(": 'x\\n' (r299.)")
    assert neutron.asked <= 2 * routers.AT_ONCE * rounds


def test_the_finding_outlasts_a_failed_read_and_a_new_leader_but_not_neutron(consul):
    after = leader(consul, neutron := Neutron(1))
    neutron.down = {"r0."}
    assert after(routers.MISSES)
    neutron.error = Temporary("no answer")
    assert after(1)
    neutron.error, after = None, leader(consul, neutron)
    assert after(1)
    consul.kv.delete(f"{keys.SERVICES}neutron")
    assert not after(1)
