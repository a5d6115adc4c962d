"""`make test-full` resumes by file, and reports what passed on which commit."""

from types import SimpleNamespace

import pytest

from tests import ledger

TESTS = ["a.py::one", "a.py::two", "b.py::one", "b.py::two"]


@pytest.fixture
def run(tmp_path, monkeypatch):
    def started(commit="1111", resume="", failing="", stop=None):
        """Return the tests that were selected. Only the first `stop` of them run."""
        monkeypatch.setattr(ledger, "commit", lambda: commit)
        plugin = ledger.Ledger(tmp_path / "ledger", resume, worker=False)
        items = [SimpleNamespace(nodeid=each) for each in TESTS]
        config = SimpleNamespace(hook=SimpleNamespace(pytest_deselected=lambda items: None))
        plugin.pytest_collection_modifyitems(config, items)
        for test in (each.nodeid for each in items[:stop]):
            for when in ("setup", "call", "teardown"):
                outcome = "failed" if f"{test} {when}" == failing else "passed"
                report = pytest.TestReport(test, ("", 0, ""), {}, outcome, None, when)
                plugin.pytest_runtest_logreport(report)
        return [each.nodeid for each in items]

    return started


@pytest.mark.parametrize(
    "first", [{"stop": 3}, {"failing": "b.py::two call"}, {"failing": "b.py::two teardown"}]
)
def test_a_file_that_failed_or_was_interrupted_runs_again_as_a_whole(run, first):
    assert (run(**first), run(), run()) == (TESTS, TESTS[2:], [])


def test_results_of_two_runs_do_not_add_up(run):
    run(failing="b.py::one call")
    run(stop=1)
    assert run() == TESTS[2:]


def test_results_of_other_code_count_only_on_request(run):
    run()
    assert run("2222", "any") == []
    assert run("2222") == run("2222", "no") == TESTS
    assert run("2222+changes") == run("2222+changes") == TESTS


def test_the_report_names_commits_failures_and_what_has_not_run(run, tmp_path):
    run(failing="b.py::one call", stop=3)
    lines = [" ".join(e.split()) for e in ledger.report(ledger.read(tmp_path / "ledger"), TESTS)]
    assert lines == [
        "a.py 2 passed 0 s 1111",
        "b.py 1 failed, 1 not run 0 s 1111",
        "FAILED b.py::one",
        "all commits: 2 passed, 1 failed, 1 not run",
    ]
