"""Runs `octavia_graphs.py` on a cloud."""

import json
from pathlib import Path

from sidecars import octavia


def read_costs(cloud):
    """The queries and CPU time of a read, by the number of listeners and the way to read."""
    files = Path(__file__).with_name("octavia_graphs.py"), Path(*octavia.__path__, "graphs.py")
    said = cloud.in_container("octavia", "octavia", "python3", "-c", *map(Path.read_text, files))
    return json.loads(said.splitlines()[-1])
