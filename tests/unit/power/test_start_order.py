from unittest.mock import Mock

from bob.errors import UsageError
from bob.power import start_order


def test_the_start_waits_for_the_load_balancer(monkeypatch):
    api = Mock()
    api.find.side_effect = lambda *_: {
        "server": {"status": "ACTIVE" if api.ask.called else "SHUTOFF"}
    }
    logins = Mock(side_effect=[UsageError("no HAProxy instance is healthy"), api])
    monkeypatch.setattr(start_order, "Api", logins)
    monkeypatch.setattr(start_order, "recall", lambda *_: {"dns": {"order": 1}})
    monkeypatch.setattr(start_order, "note", Mock())
    start_order.start(Mock(clock=Mock(**{"now.return_value": 0.0, "monotonic.return_value": 0.0})))
    assert api.ask.call_args.args[2:] == ("/servers/dns/action", {"os-start": None})
