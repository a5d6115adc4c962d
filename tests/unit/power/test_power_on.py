from types import SimpleNamespace

from bob.power import startup
from inventory import Node


def test_a_bmc_gets_time_to_power_on_before_it_is_asked_again(monkeypatch):
    asked = []

    def ask(word):
        asked.append(word)
        return "on" if asked.count("status") > 2 else "off"

    session = SimpleNamespace(login=lambda _: None, ask=ask, close=lambda: None)
    monkeypatch.setattr(startup, "Session", lambda _: session)
    monkeypatch.setattr(startup, "POLL_SECONDS", 0.0)
    bmc = {"address": "127.0.0.1", "user": "admin", "password": "secret"}
    node = Node.model_validate({"name": "n1", "addresses": {"mgmt": "10.0.0.1"}, "bmc": bmc})
    assert startup.power_on([node]) == {"n1": ""}
    assert asked.count("on") == 1
