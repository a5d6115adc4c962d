import pytest

from healthcheck.findings import Level
from healthcheck.node.facts import Connections, NodeFacts
from healthcheck.node.judge_host import judge


@pytest.mark.parametrize(
    ("count", "limit", "levels"),
    [
        (0, 0, []),
        (100_000, 2**18, []),
        (250_000, 2**18, [Level.CRITICAL]),
        (100_000, 2**20, []),
        (250_000, 2**20, [Level.WARNING]),
    ],
)
def test_a_full_connection_table_or_zone_is_reported(count, limit, levels):
    facts = NodeFacts("n1", {}, connections=Connections(count, limit))
    assert [each.level for each in judge(facts)] == levels
