"""Runs with Tempest's Python: turns the subunit stream on stdin into JSON lines and progress."""

import json
import sys
from pathlib import Path

import subunit
import testtools


def record(test: dict) -> None:
    if test["status"] == "exists":
        return
    text = "".join(
        content.as_text()
        for name, content in sorted(test["details"].items())
        if name.startswith(("reason", "traceback"))
    )
    began, ended = test["timestamps"]
    seconds = (ended - began).total_seconds() if began and ended else 0.0
    line = {"test": test["id"], "status": test["status"], "text": text, "seconds": seconds}
    with Path(sys.argv[1]).open("a") as results:
        print(json.dumps(line), file=results)
    print(f"{test['status']:8}{seconds:5.0f} s  {test['id'].partition('[')[0]}", flush=True)


if __name__ == "__main__":
    result = testtools.StreamToDict(record)
    result.startTestRun()
    subunit.ByteStreamToStreamResult(sys.stdin.buffer, non_subunit_name="stdout").run(result)
    result.stopTestRun()
