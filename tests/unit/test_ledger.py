"""`make test-full` resumes by file, and reports what passed on which commit."""

from types import SimpleNamespace

import pytest

from tests import ledger

TESTS = ["a.py::one", "a.py::two", "b.py::one", "b.py::two"]


@pytest.fixture
def run(tmp_path, monkeypatch):
    monkeypatch.setattr(ledger, "ROOT", tmp_path)
    (tmp_path / "tests").mkdir()
    for name in ("a.py", "b.py", ledger.SUMMARY):
        (tmp_path / name).touch()

    def started(commit="1111", resume="", failing="", stop=None, edited=""):
        """Return the tests that were selected. Only the first `stop` of them run."""
        monkeypatch.setattr(ledger, "commit", lambda: commit)
        plugin = ledger.Ledger(tmp_path / "ledger", resume, worker=False)
        items = [SimpleNamespace(nodeid=each, user_properties=[]) for each in TESTS]
        config = SimpleNamespace(hook=SimpleNamespace(pytest_deselected=lambda items: None))
        plugin.pytest_collection_modifyitems(config, items)
        if edited:
            (tmp_path / edited).write_text("edited after the collection")
        for test, properties in ((each.nodeid, each.user_properties) for each in items[:stop]):
            for when in ("setup", "call", "teardown"):
                outcome = "failed" if f"{test} {when}" == failing else "passed"
                report = pytest.TestReport(test, ("", 0, ""), {}, outcome, None, when)
                report.user_properties = properties
                plugin.pytest_runtest_logreport(report)
        return [each.nodeid for each in items]

    return started


def results(directory):
    return ledger.by_file(ledger.read(directory / "ledger"), TESTS)


def change_machine(directory):
    ledger.write_summary(results(directory))
    (directory / "ledger").unlink()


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
    lines = [" ".join(e.split()) for e in ledger.report(results(tmp_path))]
    assert lines == [
        "a.py 2 passed 0 s 1111",
        "b.py 1 failed, 1 not run 0 s 1111",
        "FAILED b.py::one",
        "all commits: 2 passed, 1 failed, 1 not run",
    ]


def test_another_machine_continues_from_the_summary(run, tmp_path):
    run(stop=3)
    change_machine(tmp_path)
    assert run("2222", "any") == TESTS[2:]
    change_machine(tmp_path)
    assert [own[0]["commit"] for own in results(tmp_path).values()] == ["1111", "2222"]


def test_a_later_failure_removes_a_file_from_the_summary(run, tmp_path):
    run()
    change_machine(tmp_path)
    run("2222", failing="a.py::two call", stop=2)
    change_machine(tmp_path)
    assert run("3333", "any") == TESTS[:2]


def test_results_of_uncommitted_code_stay_out_of_the_summary(run, tmp_path):
    run("1111+changes")
    change_machine(tmp_path)
    assert run("2222", "any") == TESTS


def test_an_edited_file_runs_again(run, tmp_path):
    run()
    ledger.write_summary(results(tmp_path))
    (tmp_path / "b.py").write_text("edited")
    assert run("2222", "any") == TESTS[2:]


def test_a_file_that_was_edited_during_its_run_runs_again(run):
    run(edited="b.py")
    assert run("2222", "any") == TESTS[2:]


def test_a_file_that_has_gained_parameters_runs_again(run, tmp_path):
    run()
    change_machine(tmp_path)
    files = ledger.by_file({}, [*TESTS, "b.py::two[new]"])
    assert [own[0]["result"] for own in files.values()] == [ledger.PASSED, ledger.PENDING]
