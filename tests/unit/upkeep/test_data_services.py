"""A restore tells from the state before it whether Ceph and the database have their data."""

from types import SimpleNamespace

import pytest

from bob.keys import SERVICES
from bob.storage.record import RECORD
from bob.upkeep.backup import data_services
from tests.fakes.fake_consul import FakeConsul
from tests.fakes.fake_consul_state import ConsulState
from tests.fakes.sim_clock import SimClock


def cluster(*passing, restored=True):
    consul = FakeConsul(ConsulState(SimClock()))
    consul.catalog.service = lambda _: [SimpleNamespace(passing=each) for each in passing]
    if restored:
        consul.kv.put(RECORD, "{}")
        consul.kv.put(f"{SERVICES}mariadb", '{"count": 3}')
    return consul


@pytest.mark.parametrize(
    ("before", "missing"),
    [
        pytest.param(cluster(restored=False), {"ceph", "mariadb"}, id="reinstalled hosts"),
        pytest.param(cluster(False, False), {"mariadb"}, id="a second restore on them"),
        pytest.param(cluster(False, True), set(), id="a working cluster"),
    ],
)
def test_the_backups_health_checks_do_not_count(before, missing):
    assert data_services.recorded(cluster(True, True)) - data_services.running(before) == missing
