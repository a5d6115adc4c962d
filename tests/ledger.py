"""Records which tests passed on which commit, so that `make test-full` can resume and report.

`python -m tests.ledger FILE` prints the report. The tests of one file may build on each other, so
they count only if they passed in one run. The report also updates `passed.csv`, which is committed,
so that another machine can continue the run.
"""

import csv
import hashlib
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
ROOT = Path(__file__).parents[1]
SUMMARY = "tests/passed.csv"
COLUMNS = ("file", "sha256", "commit", "tests", "seconds")


def commit():
    def git(*words):
        return subprocess.run(["git", *words], capture_output=True, text=True).stdout.strip()

    head = git("rev-parse", "--short=8", "HEAD")
    changes = git("status", "--porcelain", "--", f":(top,exclude){SUMMARY}")
    return head + DIRTY if not head or changes else head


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


def digest(name):
    return hashlib.sha256((ROOT / name).read_bytes()).hexdigest()[:12]


def by_file(records, tests):
    """Return each file's records: this machine's, else the summary's. An edit voids them."""
    with (ROOT / SUMMARY).open() as file:
        summary = {row["file"]: row for row in csv.DictReader(file)}
    names = {}
    for test in tests:
        names.setdefault(file_of(test), []).append(test)
    found = {}
    for name, own in names.items():
        current, default = digest(name), {"result": PENDING}
        row = summary.get(name)
        if row and row["sha256"] == current and len(own) <= int(row["tests"]):  # no new parameters
            seconds = int(row["seconds"]) / int(row["tests"])
            default = {"result": PASSED, "commit": row["commit"], "run": 0, "seconds": seconds}
        local = (records.get(test, {}) for test in own)
        found[name] = [each if each.get("sha256") == current else default for each in local]
    return found


def in_one_run(records):
    """Whether no test failed, and all ran together. Those that need the machine alone run apart."""
    if any(each["result"] in (FAILED, PENDING) for each in records):
        return False
    runs = {(each.get("alone"), each["run"]) for each in records}
    return len(runs) == len(dict(runs)) and len({each["commit"] for each in records}) == 1


def write_summary(files):
    """Record the files that passed as a whole on committed code."""
    with (ROOT / SUMMARY).open("w") as file:
        rows = csv.writer(file, lineterminator="\n")
        rows.writerow(COLUMNS)
        for name, own in sorted(files.items()):
            clean = all(each["result"] == PASSED and DIRTY not in each["commit"] for each in own)
            if clean and in_one_run(own):
                seconds = round(sum(each["seconds"] for each in own))
                rows.writerow((name, digest(name), own[0]["commit"], len(own), seconds))


class Ledger:
    """A pytest plugin. `resume` is "" for results of this commit, "any", or "no"."""

    def __init__(self, file, resume, *, worker):
        self._file, self._resume, self._worker = file, resume, worker
        self._run = {"commit": commit(), "run": time.time()}
        self._known, self._failed, self._seconds = read(file), set(), Counter()
        self._skipped = set()
        file.parent.mkdir(parents=True, exist_ok=True)

    def _counts(self, records):
        if not in_one_run(records):
            return False
        current = records[0]["commit"] == self._run["commit"] and DIRTY not in self._run["commit"]
        return {"": current, "any": True}.get(self._resume, False)

    def _write(self, report, result):
        test = report.nodeid
        record = {"test": test, "result": result, "seconds": self._seconds[test], **self._run}
        record |= {"sha256": dict(report.user_properties).get("sha256")}
        record |= {"alone": "alone" in report.keywords}
        with self._file.open("a") as file:
            file.write(f"\n{json.dumps(record)}")

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, config, items):
        files = by_file(self._known, [item.nodeid for item in items])
        done = {name for name, records in files.items() if self._counts(records)}
        config.hook.pytest_deselected(items=[e for e in items if file_of(e.nodeid) in done])
        items[:] = [each for each in items if file_of(each.nodeid) not in done]
        for each in items:  # now, because the file may be edited while its tests run
            each.user_properties.append(("sha256", digest(file_of(each.nodeid))))

    def pytest_runtest_logreport(self, report):
        test = report.nodeid
        self._seconds[test] += report.duration
        if not report.passed:
            (self._failed if report.failed else self._skipped).add(test)
        if not self._worker and (report.failed or report.when == "teardown"):
            result = "skipped" if test in self._skipped else PASSED
            self._write(report, FAILED if test in self._failed else result)


def report(files):
    """Yield a line for each file, the failed tests, and the totals."""
    total = Counter()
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
    files = by_file(read(Path(file)), tests)
    write_summary(files)
    print(*report(files), sep="\n")


if __name__ == "__main__":
    main(sys.argv[1])
