"""Sandboxes for tests: real hosts that are always removed, also those of a run that crashed.

Files in this folder have hosts of their own. Those in `hosts/` share three bare hosts, and those in
`cluster/` and in `upkeep/` an initialised cluster each. One process runs all tests of a directory,
and then removes its hosts: idle clusters would take CPU time from the others.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path, PurePosixPath
from subprocess import TimeoutExpired
from typing import Any

import pytest

from tests.lab.clouds import Cloud, new_key
from tests.lab.harness import Factory
from tests.lab.sandboxes import remove_orphans, sandboxes

HERE = Path(__file__).parent.name
SECONDS = 1800  # for a test that names no other limit: each thing it waits for may take minutes
LONGEST = (
    "cluster", "test_remove_node.py", "upkeep", "test_servers.py", "test_add_node.py",
    "test_init_resume.py", "test_day_two.py", "test_last_release.py",
)  # fmt: skip
# They destroy the cloud of their folder: after a failure, no other test could use it.
DESTRUCTIVE = (
    "test_debian_upgrade.py",
    "test_whole_site_lost.py",
    "test_disaster_recovery.py",
    "test_other_site.py",
)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Begin with what takes longest, so that no process works long after the others."""
    for item in items:
        if not item.get_closest_marker("timeout"):
            item.add_marker(pytest.mark.timeout(SECONDS))

    def place(item: pytest.Item) -> int:
        names = {item.path.name, item.path.parent.name}
        return next((i for i, name in enumerate(LONGEST) if name in names), len(LONGEST))

    items.sort(key=place)
    for last in [item for item in items if item.path.name in DESTRUCTIVE]:
        end = max(i for i, item in enumerate(items) if item.path.parent == last.path.parent)
        items.remove(last)
        items.insert(end, last)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    """Attach the cloud's latest errors to a failure, because its hosts are removed afterwards."""
    report = yield
    cloud = getattr(item, "funcargs", {}).get("cloud")
    if report.when == "call" and report.failed and isinstance(cloud, Cloud):
        with suppress(AssertionError, TimeoutExpired):
            since = f"{int(report.duration) + 60}s"
            errors = r"ERROR \S+ \[|CRITICAL|WARNING \w+\.scheduler"
            logs = cloud.bob("logs", "--since", since, "--grep", errors, "-n", "20", seconds=60)
            report.sections.append(("Errors in the cloud's logs", logs))
    return report


def pytest_xdist_make_scheduler(config: pytest.Config, log: Any) -> Any:
    """Share the tests out by file, and those that share hosts by folder.

    (The plugin's own `loadgroup` has no effect with pytest 9.)
    """
    from xdist.scheduler import LoadScopeScheduling

    config.option.loadscopereorder = False  # it takes the number of tests for their length

    class BySharedHosts(LoadScopeScheduling):
        def _split_scope(self, nodeid: str) -> str:
            file = PurePosixPath(nodeid.partition("::")[0])
            return str(file if file.parent.name == HERE else file.parent)

    return BySharedHosts(config, log)


@pytest.fixture(scope="session")
def without_orphans() -> None:
    """Nothing is left of test runs that were killed."""
    remove_orphans()


@pytest.fixture(scope="session")
def key(tmp_path_factory: pytest.TempPathFactory) -> str:
    """The file of the VMs' SSH key."""
    return new_key(tmp_path_factory.mktemp("key"))


@pytest.fixture(scope="module")
def sandbox_factory(without_orphans: None) -> Iterator[Factory]:
    """`sandbox_factory(word, nodes)` brings up a sandbox that lasts until the file's last test."""
    with sandboxes() as bring_up:
        yield bring_up
