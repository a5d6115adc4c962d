"""What the import layers cannot see: files of one folder that need each other."""

from __future__ import annotations

from graphlib import CycleError, TopologicalSorter

import grimp
import pytest


def test_no_file_imports_another_in_a_circle() -> None:
    graph = grimp.build_graph(
        "bob",
        "computeha",
        "galera_bootstrap",
        "healthcheck",
        "inventory",
        "sidecars",
        "tunnel",
        cache_dir=None,
    )
    files = {name: graph.find_modules_directly_imported_by(name) for name in graph.modules}
    try:
        TopologicalSorter(files).prepare()
    except CycleError as error:
        pytest.fail(" -> ".join(error.args[1]))
