"""The virtual machines of a node in maintenance, with a Nova that answers over HTTP."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import replace

import pytest

from bob.errors import NotYet, Permanent
from bob.keys import CLUSTER_KEY, HA_LEASES, HA_NOVA_LOGIN_KEY
from bob.members.maintenance.vms import REASON
from bob.members.operations.maintain import Maintain
from bob.operations.record import Request
from bob.state.view import ComputeHost
from bob.waiting import Clock, Deadline
from computeha.evacuation.plan import OURS
from computeha.model import ending
from tests.fakes.fake_nova_api import FakeCloud, a_server, a_service, fake_cloud
from tests.unit.services.service_world import World

N2, N4 = "n2.lab.test", "n4.lab.test"
CLOSED = {"status": "disabled", "disabled_reason": REASON}


class Site(World):
    """A world whose n4 runs VMs. Nova moves whichever it is asked for, but not the `stubborn`."""

    def __init__(self, cloud: FakeCloud) -> None:
        super().__init__()
        self.cloud = cloud
        self.stubborn: set[str] = set()
        (entry,) = self.consul.kv.list(CLUSTER_KEY)
        document = entry.json()
        document["inventory"]["nodes"][-1]["roles"] = ["compute"]
        self.consul.kv.put(CLUSTER_KEY, json.dumps(document))
        self.consul.kv.put(HA_NOVA_LOGIN_KEY, json.dumps(cloud.login))
        self.kind = Maintain(self.catalogue)
        self.clock = Clock(now=self.time.now, sleep=self._sleep)

    def maintain(self, **params: object) -> None:
        self.carry_out(self.kind, Request("maintain", "n4", {"deadline": 60} | params), "op1")

    def migrated(self) -> list[str]:
        """Names of VMs, as often as each was asked to move."""
        names = {f"/servers/{vm['id']}/action": vm["name"] for vm in self.cloud.servers}
        return [names[path] for _, path, body in self.cloud.asked if "os-migrateLive" in body]

    def _sleep(self, seconds: float) -> None:
        for vm in self.cloud.servers:
            if vm["name"] in {*self.migrated()} - self.stubborn:
                vm["OS-EXT-SRV-ATTR:host"] = N2
        self.time.advance(seconds)


@pytest.fixture
def site() -> Iterator[Site]:
    with fake_cloud() as cloud:
        cloud.services = [a_service(N2), a_service(N4)]
        cloud.servers = [
            a_server("web", N4), a_server("db", N4, "paused"), a_server("off", N4, "stopped"),
            a_server("far", N2),
        ]  # fmt: skip
        yield Site(cloud)


def test_vms_move_alive_one_by_one_before_the_node_is_marked(site: Site) -> None:
    site.maintain()
    assert site.migrated() == ["web", "db"]
    put, *_ = site.cloud.asked
    assert put == ("PUT", f"/os-services/id-{N4}", CLOSED)  # nothing new comes meanwhile
    assert "2 VMs migrated, 0 to go" in site.said
    assert site.view().specs["n4"].state == "maintenance"


def test_nova_may_use_the_node_again_after_maintenance(site: Site) -> None:
    site.maintain()
    site.cloud.asked.clear()
    site.carry_out(site.kind, Request("maintain", "n4", {"off": True}), "op2")
    assert site.cloud.asked == [("PUT", f"/os-services/id-{N4}", {"status": "enabled"})]


def test_compute_ha_does_not_open_a_node_that_is_rebooted_for_maintenance() -> None:
    assert not REASON.startswith(OURS)


def test_what_a_person_has_closed_stays_closed(site: Site) -> None:
    site.cloud.services[1] |= CLOSED | {"disabled_reason": "its fan is loud"}
    site.maintain()
    site.cloud.asked.clear()
    site.carry_out(site.kind, Request("maintain", "n4", {"off": True}), "op2")
    assert site.cloud.asked == []


def test_vms_that_cannot_move_keep_the_node_in_service(site: Site) -> None:
    site.stubborn = {"db"}
    with pytest.raises(Permanent, match="live migration failed for 1 VMs: db") as error:
        site.maintain()
    assert "--leave-vms" in error.value.cure
    assert site.migrated() == ["web", "db", "db", "db"]
    assert site.view().specs["n4"].state == "member"
    assert site.view().nodes["n4"].eligible


def test_nova_is_quoted_when_it_refuses(site: Site) -> None:
    site.stubborn = {"web", "db"}
    site.cloud.services[1] |= CLOSED
    site.cloud.refuse = 400, {"badRequest": {"message": "web has a passed-through device"}}
    with pytest.raises(Permanent, match="passed-through device"):
        site.maintain()


def test_a_vm_that_runs_though_nova_thinks_otherwise_is_not_overlooked(site: Site) -> None:
    site.cloud.servers = [a_server("torn", N4, "error")]
    site.consul.kv.put(HA_LEASES + "n4", json.dumps({"vms": [ending("id-torn")]}))
    with pytest.raises(Permanent, match="torn: its state is error"):
        site.maintain()


def test_one_that_is_on_its_way_is_waited_for(site: Site) -> None:
    site.cloud.servers = [a_server("web", N4, **{"OS-EXT-STS:task_state": "migrating"})]
    site.time.later(30, lambda: site.cloud.servers.clear())
    site.maintain()
    assert site.migrated() == []


def test_vms_may_stay(site: Site) -> None:
    site.maintain(leave_vms=True)
    assert site.cloud.asked == []
    assert site.view().specs["n4"].state == "maintenance"


def test_without_a_login_vms_are_not_forgotten(site: Site) -> None:
    site.consul.kv.delete(HA_NOVA_LOGIN_KEY)
    site.consul.kv.put(HA_LEASES + "n4", json.dumps({"vms": ["a", "b"]}))
    with pytest.raises(Permanent, match="2 VMs are running on n4, and Bob has no Nova credentials"):
        site.maintain()


def test_maintenance_that_is_taken_back_opens_the_node(site: Site) -> None:
    site.cloud.services[1] |= CLOSED
    request = Request("maintain", "n4", {"deadline": 60})
    step, *_ = site.kind.steps(request)
    step.undo(site.context(request), Deadline(10, site.clock))
    assert site.cloud.asked == [("PUT", f"/os-services/id-{N4}", {"status": "enabled"})]


def test_what_compute_ha_is_at_work_on_is_waited_for(site: Site) -> None:
    """In maintenance nobody would start its VMs any more."""
    request = Request("maintain", "n4", {"leave_vms": True})
    view = replace(site.view(), compute={"n4": ComputeHost(0, "evacuating")})
    with pytest.raises(NotYet, match="being evacuated: it is evacuating"):
        site.kind.check(request, view)


def test_a_node_whose_vms_stayed_is_not_done_when_they_have_to_go(site: Site) -> None:
    site.maintain(leave_vms=True)
    view = replace(site.view(), compute={"n4": ComputeHost(2)})
    left, moved = ({"leave_vms": stay} for stay in (True, False))
    assert site.kind.done(Request("maintain", "n4", left), view) == "n4 is in maintenance"
    assert site.kind.done(Request("maintain", "n4", moved), view) == ""
    assert [*site.kind.warnings(Request("maintain", "n4", left), view)] == [
        "2 VMs stay on n4 and go down with it"
    ]
