"""Octavia's API reads a large load balancer with as many queries as a small one."""

import json
from pathlib import Path

from sidecars import octavia
from tests.lab.network.project import MARKS

pytestmark = MARKS


def test_the_same_graphs_take_a_fixed_number_of_queries(cloud):
    files = Path(__file__).with_name("octavia_graphs.py"), Path(*octavia.__path__, "graphs.py")
    said = cloud.in_container("octavia", "octavia", "python3", "-c", *map(Path.read_text, files))
    print(costs := json.loads(said.splitlines()[-1]))
    small, large = ({k: e["queries"] for k, e in costs[size].items()} for size in ("2", "20"))
    assert small["shallow"] == large["shallow"] < small["whole"] == large["whole"] < large["stock"]
