"""What the robot asks Nova must not wait for a failed host."""

from types import SimpleNamespace

from bob.services import nova


def test_hypervisors_are_listed_by_a_version_that_asks_no_host(monkeypatch):
    asked = {}

    def ask(service, method, path, query, version):
        asked[path] = tuple(map(int, version.split(".")))
        return {"hypervisors": []}

    monkeypatch.setattr(nova, "Client", lambda *_, **__: SimpleNamespace(ask=ask))
    assert nova.NovaReader({}).capacities() == {}
    assert (2, 53) <= asked["/os-hypervisors/detail"] < (2, 88), "with UUIDs, without uptime"
