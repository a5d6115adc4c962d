"""A project's removal."""

from types import SimpleNamespace

import pytest

from bob.clients.openstack import COMPUTE, NETWORK
from bob.errors import Temporary
from bob.project_services import removal
from bob.project_services.balancers import outage
from bob.projects import purge
from sidecars.netns.records import GROUPS, Group
from tests.fakes.fake_consul import FakeConsul
from tests.fakes.fake_consul_state import ConsulState
from tests.fakes.sim_clock import SimClock


def test_an_outage_of_octavia_stops_only_projects_with_a_balancer():
    consul = FakeConsul(ConsulState(SimClock()))
    consul.kv.put(f"{GROUPS}lb-1", Group("lb", "web", "shop", "s", "10.0.0.9", "", {}).dump())
    with outage.tolerated(consul, "other"):
        raise Temporary("503")

    def remove():
        consul.kv.delete(f"{GROUPS}lb-1")
        raise Temporary("Barbican: 503")

    with pytest.raises(Temporary), outage.tolerated(consul, "shop"):
        remove()


def test_the_firewall_outlasts_the_vms(monkeypatch):
    order = []
    monkeypatch.setattr(purge, "_delete_all", lambda api, kind, *_: order.append(kind.key))
    monkeypatch.setattr(removal, "purge", lambda tenant, features: order.extend(features))
    api = SimpleNamespace(service_types=lambda: {COMPUTE, NETWORK}, delete=lambda *_: None)
    purge.purge(api, "p", None, print, ["firewall"])
    assert order.index("servers") < order.index("firewall") < order.index("routers")


def test_forwarded_ports_are_deleted_before_their_address():
    deleted = []
    api = SimpleNamespace(listed=lambda *_: [{"id": "f"}], delete=lambda _, e: deleted.append(e))
    purge._delete(
        api, purge.Resource(NETWORK, "/floatingips"), {"id": "a", "port_forwardings": [{}]}
    )
    assert deleted == ["/floatingips/a/port_forwardings/f", "/floatingips/a"]
