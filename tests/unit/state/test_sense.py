"""Looking at a cluster that has just lost a host with several leaders."""

from __future__ import annotations

import json
from threading import Barrier
from unittest.mock import Mock

from bob.clients.http import Unreachable
from bob.keys import CLUSTER_KEY
from bob.state.cluster_records import public_inventory, sense
from inventory import NetworkName
from tests.fakes.fake_consul import FakeConsul
from tests.fakes.fake_consul_state import ConsulState
from tests.fakes.sim_clock import SimClock
from tests.unit.members.server_views import quorum, view

SECONDS = 10.0


def test_who_gives_no_answer_keeps_nobody_else_waiting() -> None:
    networks = [NetworkName.MGMT, NetworkName.STORAGE]
    together = Barrier(len(networks) + 1)

    def silent() -> None:
        together.wait(SECONDS)  # breaks unless all are asked while the others give no answer
        raise Unreachable("no answer in time", sent=True)

    operator = Mock(raft=Mock(return_value=quorum().raft), autopilot=silent)
    asked = {network: FakeConsul(ConsulState(SimClock())) for network in networks}
    for consul in asked.values():
        consul.agent = Mock(members=Mock(return_value=()))
        consul.operator = operator
    asked[NetworkName.MGMT].kv.put(CLUSTER_KEY, json.dumps(public_inventory(view().cluster)))
    state = Mock(nodes=Mock(return_value=()), job_states=Mock(return_value=()))
    state.host_volumes.return_value = state.servers.return_value = ()
    found = sense(asked, Mock(state=state, operator=operator))
    assert not together.broken
    assert found.nomad_known
    assert {each.health for each in found.quorums.values()} == {None}
