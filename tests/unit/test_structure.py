"""What the import layers cannot see: files of one folder that need each other."""

from __future__ import annotations

import re
import tomllib
from graphlib import CycleError, TopologicalSorter
from importlib.metadata import packages_distributions
from pathlib import Path

import grimp
import pytest

ROOT = Path(__file__).parents[2]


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


def test_test_directories_mirror_the_packages() -> None:
    """The lab is ordered by scenario instead: its tests run whole clusters."""
    packages = {
        file.parent.name for top in (ROOT, ROOT / "bob") for file in top.glob("*/__init__.py")
    }
    known = packages | {"election", "interop", "packaging", "release"}
    for suite in ("unit", "contract", "sim"):
        found = {file.parent.name for file in (ROOT / "tests" / suite).glob("*/*.py")}
        assert found - known == set(), suite


def test_jobs_hold_no_python() -> None:
    """It would escape mypy and the import layers: it belongs into `sidecars`."""
    found = [file for file in ROOT.glob("jobs/*/**/*.py") if file.parent.name != "templates"]
    assert found == []


def test_every_imported_library_is_declared() -> None:
    """Sidecars are left out: they use the libraries of their service's image."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    declared = {re.split("[<>=]", each)[0] for each in project["dependencies"]}
    own = "bob", "computeha", "galera_bootstrap", "healthcheck", "inventory", "tunnel"
    graph = grimp.build_graph(*own, include_external_packages=True, cache_dir=None)
    providers = packages_distributions()
    imported = {name for module in graph.modules for name in providers.get(module, ())}
    assert {name.lower().replace("_", "-") for name in imported} - declared - {"bob"} == set()
