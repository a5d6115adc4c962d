"""When the meter asks OpenStack."""

from unittest.mock import Mock

from bob.keys import ROUTINES, SERVICES
from bob.metering.meter import RECONCILE_SECONDS, Meter
from bob.state.view import RECOVERY
from tests.fakes.fake_consul import FakeConsul
from tests.fakes.fake_consul_state import ConsulState
from tests.fakes.sim_clock import SimClock
from tests.unit.metering.notifications import body


def test_a_new_project_is_looked_up_at_once_but_only_once(monkeypatch):
    consul, reconcile = FakeConsul(ConsulState(SimClock())), Mock(return_value=RECONCILE_SECONDS)
    consul.kv.put(f"{SERVICES}compute", "{}")
    monkeypatch.setattr("bob.metering.meter.Notifications", Mock)
    monkeypatch.setattr(Meter, "_reconcile", reconcile)
    for other in ("_poll", "_bill"):
        monkeypatch.setattr(Meter, other, Mock(return_value=RECONCILE_SECONDS))
    meter, database, counts = Meter(consul, None), Mock(), []
    for bodies in ([], [], [body("create", 0)], [body("delete", 3, launched=0)]):
        meter.keep(database, bodies)
        meter.step(Mock(), database)
        counts.append(reconcile.call_count)
    assert counts == [1, 1, 2, 2]


def test_no_month_is_closed_before_a_recovery_has_restored_the_ledger():
    consul, database = FakeConsul(ConsulState(SimClock())), Mock()
    consul.kv.put(ROUTINES + RECOVERY, "{}")
    Meter(consul, None)._bill(database)
    assert database.mock_calls == []
