"""The loop that relays the groups' configuration to their hosts."""

from dataclasses import replace
from types import SimpleNamespace

from bob.project_services.netns import placing, sense
from bob.project_services.netns.decide import Host
from bob.state.cluster_records import ClusterRecords
from bob.waiting import Deadline, wait_for
from sidecars.netns.records import ASSIGNMENTS, GROUPS, PLACEMENTS
from tests.unit.project_services.test_placement import GROUP, SUBNET, placed
from tests.unit.services.service_world import World


def test_a_change_is_relayed_while_neutron_is_slow(monkeypatch):
    store = ClusterRecords(consul := World().consul, lambda txn: txn.commit())
    store.put(f"{GROUPS}web", GROUP.dump())
    store.put(f"{PLACEMENTS}web", placed("ab").dump())
    monkeypatch.setattr(sense, "hosts", lambda *_: dict.fromkeys("ab", Host()))
    monkeypatch.setattr(sense, "protected", lambda _: [])
    monkeypatch.setattr(consul.kv, "await_change", lambda prefix, *_: consul.kv.version(prefix))
    monkeypatch.setattr(placing, "RELAY_SECONDS", 0.01)

    def relayed():
        return consul.kv.get(f"{ASSIGNMENTS}a/web").json()["group"]["config"]

    def subnet(_):
        store.put(f"{GROUPS}web", replace(GROUP, config={"new": 1}).dump())
        wait_for(relayed, what="the change", deadline=Deadline(10), interval=0.01)
        return SUBNET

    ports = SimpleNamespace(project_name=str, subnet=subnet, existing=lambda: {*"ab"})
    placing.Placer(consul, store, lambda: ports).step()
    assert relayed() == {"new": 1}
