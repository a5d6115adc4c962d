"""What `bob tunnel status` reads from Consul's checks."""

from itertools import permutations
from types import SimpleNamespace

import pytest

from bob.tunnels.cluster import ways
from tests.unit.healthcheck.health_facts import check

MANAGER = SimpleNamespace(service="tunnel-m", invitation=SimpleNamespace(public="http://prod.test"))


@pytest.mark.parametrize("left", ["", "TTL expired", "its last report"])
@pytest.mark.parametrize(("status", "said"), [("passing", "fine"), ("warning", "port: closed")])
def test_the_holder_is_shown_beside_a_former_holders_check(status, said, left):
    checks = (check("n1", "tunnel-m", status, said), check("n3", "tunnel-m", "critical", left))
    for order in permutations(checks):
        consul = SimpleNamespace(catalog=SimpleNamespace(checks=lambda order=order: order))
        (way,) = ways(consul, {"m": MANAGER})
        assert (way.node, way.stands, way.said) == ("n1", status == "passing", said)
