"""No test of Tempest is left without an outcome."""

from __future__ import annotations

import json
from pathlib import Path

from tests.interop.tempest import report

A1, A2, B1 = (f"tempest.api.image.t.{name}[id-1,smoke]" for name in ("A.one", "A.two", "AB.one"))
CLASS = "tempest.api.image.t.A"


def outcomes(tmp_path: Path, *lines: tuple[str, str, str]) -> list[report.Outcome]:
    file = tmp_path / "results"
    records = (dict(zip(("test", "status", "text"), line, strict=True)) for line in lines)
    file.write_text("".join(f"{json.dumps(each)}\n" for each in records))
    return report.outcomes([A1, A2, B1], file, {r"AB\.one": "upstream"})


def test_a_skipped_class_stands_for_its_tests_and_the_rest_has_not_run(tmp_path: Path) -> None:
    found = outcomes(tmp_path, (f"setUpClass ({CLASS})", "skip", "A skipped as no Swift"))
    assert [(each.state, each.reason, each.unexplained) for each in found] == [
        ("skipped", "no Swift", False), ("skipped", "no Swift", False), ("not run", "", True),
    ]  # fmt: skip


def test_the_last_result_counts_and_a_failure_has_its_reason(tmp_path: Path) -> None:
    error = "Traceback\n  File x\ntempest.lib.exceptions.Forbidden: Forbidden\nDetails: policy\n"
    found = outcomes(
        tmp_path, (A1, "fail", error), (A1, "success", ""), (A2, "fail", error), (B1, "fail", error)
    )
    assert [each.state for each in found] == ["passed", "failed", "known failure"]
    text = report.details(found)
    assert f"Forbidden Details: policy (1)\n    {CLASS}.two\n" in text
    assert f"known failure: upstream (1)\n    {CLASS}B.one\n" in text


def test_a_failed_teardown_fails_its_class(tmp_path: Path) -> None:
    found = outcomes(tmp_path, (A1, "success", ""), (f"tearDownClass ({CLASS})", "fail", "left"))
    assert found[0].state == "failed"
