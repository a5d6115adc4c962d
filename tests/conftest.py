"""What holds for every ring: which tests are left out, and how long those of a file take."""

from __future__ import annotations

import gc
import json
import os
import signal
import time
from collections import Counter
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings

from tests import FULL
from tests.ledger import Ledger

GARBAGE = 50_000  # objects between two looks for cycles: by default those take a sixth of all time
TIMES = os.environ.get("BOB_TEST_TIMES")  # a folder; `make test` adds up what is written there
LEDGER = os.environ.get("BOB_TEST_LEDGER")  # a file; `make test-full` resumes from it
HERE = Path(__file__).parent
KINDS = {"full", "alone"}  # markers that name no capability

# The same examples in each run, however busy the machine is.
settings.register_profile(
    "bob", derandomize=True, deadline=None, suppress_health_check=[HealthCheck.too_slow]
)
settings.load_profile("bob")


def directories(file: Path) -> set[str]:
    """The directories of a test file; `galera_bootstrap` also counts as `galera`."""
    names = file.relative_to(HERE).parts[:-1]
    return {*names, *(name.partition("_")[0] for name in names)}


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--only", default="", help="a capability: a marker, or a folder of tests")


def pytest_configure(config: pytest.Config) -> None:
    """Look for garbage less often, and let the programs under test be interrupted.

    A shell that starts the tests in its background has them ignore SIGINT, and so would every
    program that they start.
    """
    gc.set_threshold(GARBAGE)
    if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.default_int_handler)
    worker = hasattr(config, "workerinput")
    if LEDGER:
        resume = os.environ.get("RESUME", "")
        config.pluginmanager.register(Ledger(Path(LEDGER), resume, worker=worker))
    if worker:
        return
    if only := config.getoption("only"):
        markers = {line.partition(":")[0] for line in config.getini("markers")} - KINDS
        files = [file for file in HERE.glob("*/*/**/test_*.py") if "unit" not in file.parts]
        folders = {name for file in files for name in directories(file)}
        if only not in markers | folders:
            known = ", ".join(sorted(markers))
            raise pytest.UsageError(f"no tests are about {only!r}; take {known} or a folder")
    if TIMES:
        config.pluginmanager.register(Times(Path(TIMES)))


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Leave out what is for `make test-full`, and what another capability is about."""
    only = config.getoption("only")

    def wanted(item: pytest.Item) -> bool:
        if item.get_closest_marker("full") and not FULL:
            return False
        folders = directories(item.path)
        return not only or only in folders or item.get_closest_marker(only) is not None

    left_out = [item for item in items if not wanted(item)]
    if left_out:
        config.hook.pytest_deselected(items=left_out)
        items[:] = [item for item in items if wanted(item)]


def pytest_sessionfinish(session: pytest.Session, exitstatus: int) -> None:
    """A suite has not failed if it has no test of one capability, or none left to run."""
    if exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED and (
        LEDGER or session.config.getoption("only")
    ):
        session.exitstatus = pytest.ExitCode.OK


class Times:
    """Writes the seconds of each file when the tests are over, also when some have failed."""

    def __init__(self, folder: Path) -> None:
        self._folder, self._began = folder, time.time()
        self._seconds: Counter[str] = Counter()
        self._tests, self._failed = set[str](), set[str]()

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._seconds[report.nodeid.partition("::")[0]] += report.duration
        self._tests.add(report.nodeid)
        if report.failed:
            self._failed.add(report.nodeid)

    def pytest_sessionfinish(self) -> None:
        if self._tests:
            found = {
                "began": self._began,
                "ended": time.time(),
                "tests": len(self._tests),
                "failed": len(self._failed),
                "seconds": self._seconds,
            }
            (self._folder / f"{os.getpid()}.json").write_text(json.dumps(found))
