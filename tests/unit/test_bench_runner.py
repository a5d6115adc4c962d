"""`make bench` continues after a failure, and resumes."""

import pytest

from tests import ledger
from tests.bench import __main__ as runner


@pytest.fixture
def bench(tmp_path, monkeypatch):
    """Run two small benchmarks, and return the error and those that ran."""
    (tmp_path / "small").mkdir()
    for name, code in {"bad": 1, "good": 0}.items():
        text = f"print({name!r}, file=open('ran', 'a')); print('ratio 2'); raise SystemExit({code})"
        (tmp_path / f"small/{name}.py").write_text(text)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(runner, "NAMES", ("bad", "good"))
    monkeypatch.setattr(runner, "REPORTS", tmp_path)

    def run(commit, *named):
        monkeypatch.setattr(ledger, "commit", lambda: commit)
        (tmp_path / "ran").write_text("")
        return runner.main(named, "small"), (tmp_path / "ran").read_text().split()

    return run


def test_only_what_completed_on_this_commit_is_skipped(bench, tmp_path):
    assert bench("a") == ("FAILED: bad", ["bad", "good"])
    assert (tmp_path / "a/good.txt").read_text() == "ratio 2\n"
    assert bench("a") == ("FAILED: bad", ["bad"])
    assert bench("a", "good") == (None, ["good"])
    for commit in ("b", "b+changes", "b+changes"):
        assert bench(commit)[1] == ["bad", "good"]


def test_an_unknown_name_runs_nothing(bench):
    assert bench("a", "good", "god") == ("There is no benchmark god. Choose from: bad, good", [])
