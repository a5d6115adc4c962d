"""Octavia's API reads a large load balancer with as many queries as a small one."""

from tests.lab.network.octavia_reads import read_costs
from tests.lab.network.project import MARKS

pytestmark = MARKS


def test_the_same_graphs_take_a_fixed_number_of_queries(cloud):
    costs = read_costs(cloud)
    small, large = ({k: e["queries"] for k, e in costs[size].items()} for size in ("2", "20"))
    assert small["shallow"] == large["shallow"] < small["whole"] == large["whole"] < large["stock"]
