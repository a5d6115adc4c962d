"""Records which tests passed on which commit, so that `make test-full` can resume and report.

`python -m tests.ledger FILE` prints the report. The tests of one file may build on each other, so
they count only if they passed in one run.
"""

import json
import subprocess
import sys
import time
from collections import Counter
from contextlib import suppress
from pathlib import Path

import pytest

PASSED, FAILED, PENDING = "passed", "failed", "not run"
DIRTY = "+changes"


def commit():
    def git(*words):
        return subprocess.run(["git", *words], capture_output=True, text=True).stdout.strip()

    head = git("rev-parse", "--short=8", "HEAD")
    return head + DIRTY if not head or git("status", "--porcelain") else head


def read(file):
    """Return the latest record of each test. A killed run may have left half a line."""
    found = {}
    for line in file.read_text().splitlines() if file.exists() else ():
        with suppress(ValueError):
            record = json.loads(line)
            found[record["test"]] = record
    return found


def file_of(test):
    return test.partition("::")[0]


class Ledger:
    """A pytest plugin. `resume` is "" for results of this commit, "any", or "no"."""

    def __init__(self, file, resume, *, worker):
        self._file, self._resume, self._worker = file, resume, worker
        self._run = {"commit": commit(), "run": time.time()}
        self._known, self._failed, self._seconds = read(file), set(), Counter()
        self._skipped = set()
        file.parent.mkdir(parents=True, exist_ok=True)

    def _counts(self, tests):
        records = [self._known.get(test, {"result": PENDING}) for test in tests]
        if any(each["result"] in (FAILED, PENDING) for each in records):
            return False
        current = records[0]["commit"] == self._run["commit"] and DIRTY not in self._run["commit"]
        one_run = len({each["run"] for each in records}) == 1
        return one_run and {"": current, "any": True}.get(self._resume, False)

    def _write(self, test, result):
        record = {"test": test, "result": result, "seconds": self._seconds[test], **self._run}
        with self._file.open("a") as file:
            file.write(f"\n{json.dumps(record)}")

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, config, items):
        files = {}
        for item in items:
            files.setdefault(file_of(item.nodeid), []).append(item.nodeid)
        done = {name for name, tests in files.items() if self._counts(tests)}
        config.hook.pytest_deselected(items=[e for e in items if file_of(e.nodeid) in done])
        items[:] = [each for each in items if file_of(each.nodeid) not in done]

    def pytest_runtest_logreport(self, report):
        test = report.nodeid
        self._seconds[test] += report.duration
        if not report.passed:
            (self._failed if report.failed else self._skipped).add(test)
        if not self._worker and (report.failed or report.when == "teardown"):
            result = "skipped" if test in self._skipped else PASSED
            self._write(test, FAILED if test in self._failed else result)


def report(records, tests):
    """Yield a line for each file of `tests`, the failed tests, and the totals."""
    files, total = {}, Counter()
    for test in tests:
        files.setdefault(file_of(test), []).append(records.get(test, {"result": PENDING}))
    for name, own in sorted(files.items()):
        results = Counter(each["result"] for each in own)
        total += results
        commits = ", ".join(sorted({each["commit"] for each in own if "commit" in each}))
        seconds = sum(each.get("seconds", 0) for each in own)
        yield f"{name:64} {_summary(results):24} {seconds:5.0f} s  {commits}".rstrip()
        yield from (f"    FAILED {each['test']}" for each in own if each["result"] == FAILED)
    yield f"all commits: {_summary(total)}"


def _summary(results):
    return ", ".join(f"{count} {result}" for result, count in results.most_common())


def main(file):
    suites = [f"tests/{name}" for name in ("contract", "sim", "lab")]
    argv = ["env", "-u", "BOB_TEST_LEDGER", "BOB_TESTS=full", sys.executable, "-m", "pytest"]
    listed = subprocess.run(
        [*argv, "--collect-only", *suites], stdout=subprocess.PIPE, text=True, check=True
    )
    tests = [
        line for line in listed.stdout.splitlines() if line.startswith("tests/") and "::" in line
    ]
    print(*report(read(Path(file)), tests), sep="\n")


if __name__ == "__main__":
    main(sys.argv[1])
