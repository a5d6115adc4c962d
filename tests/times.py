"""How long each suite took: `times.py FOLDER BEGAN MINUTES` adds up what pytest wrote there."""

from __future__ import annotations

import json
import sys
import time
from collections import Counter
from pathlib import Path

FILES = 30  # the others are added up


def clock(seconds: float) -> str:
    """As people read it: minutes and seconds."""
    return f"{int(seconds) // 60}:{int(seconds) % 60:02}"


def main(folder: str, began: str, minutes: str) -> None:
    """A line for each run of pytest, with its suite, and for each file that took long."""
    runs = [json.loads(file.read_text()) for file in Path(folder).glob("*.json")]
    files: Counter[str] = Counter()
    print(f"\n{'suite':<12}{'start':>8}{'took':>8}{'tests':>8}{'failed':>8}")
    for run in sorted(runs, key=lambda run: run["began"]):
        files.update(run["seconds"])
        suites = "+".join(sorted({Path(file).parts[1] for file in run["seconds"]}))
        since, took = clock(run["began"] - float(began)), clock(run["ended"] - run["began"])
        print(f"{suites:<12}{since:>8}{took:>8}{run['tests']:>8}{run['failed']:>8}")
    print("\nseconds of the tests of each file; several run at once")
    for file, seconds in files.most_common(FILES):
        print(f"{seconds:8.0f}  {file}")
    if rest := files.most_common()[FILES:]:
        print(f"{sum(seconds for _, seconds in rest):8.0f}  {len(rest)} other files")
    total = time.time() - float(began)
    over = ": over its budget, see docs/development.md" if total > 60 * float(minutes) else ""
    print(f"\nall of it took {clock(total)} of {clock(60 * float(minutes))} minutes{over}")


if __name__ == "__main__":
    main(*sys.argv[1:])
