"""Many schedules on all processors: `ha_campaign.py 1000000` tells which seeds break a rule.

A second number is the first seed, to go on where another campaign ended.

They run on PyPy. `check(SEED)` replays one of them with its trace, on CPython, too.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import sysconfig
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from threading import Lock

from tests.sim.computeha import ha_pypy

HERE = Path(__file__).parent
ROOT = HERE.parents[2]
# A worker soon has seen all code there is: compiling early saves a third of the time.
JIT = "threshold=200,function_threshold=300,trace_eagerness=50,trace_limit=3000"


@dataclass
class Report:
    """What came of some schedules. `broken`: for each seed the rule, and how it came to that."""

    schedules: int = 0
    fences: int = 0
    broken: dict[int, str] = field(default_factory=dict)


def campaign(
    schedules: int, advance: Callable[[Report], object] = lambda report: None, first: int = 0
) -> Report:
    """Run the seeds from `first` on; `advance` is called after each.

    Raises `RuntimeError` when a worker fails.
    """
    report, mine, processors = Report(), Lock(), os.cpu_count() or 1
    pypy = ha_pypy.ensure(print)

    def work(seed: int) -> None:
        words = [*pypy, "--jit", JIT, str(HERE / "ha_worker.py"), sysconfig.get_path("purelib")]
        words += [str(number) for number in (seed, first + schedules, processors)]
        environment = {**os.environ, "PYTHONPATH": str(ROOT)}
        with subprocess.Popen(words, stdout=subprocess.PIPE, text=True, env=environment) as worker:
            for line in worker.stdout or ():
                told = json.loads(line)
                with mine:
                    report.schedules += 1
                    report.fences += told["fences"]
                    if told["broken"]:
                        report.broken[told["seed"]] = told["broken"]
                    advance(report)
        if worker.returncode:
            raise RuntimeError(f"the worker of seed {seed} ended with {worker.returncode}")

    with ThreadPoolExecutor(processors) as pool:
        list(pool.map(work, range(first, first + processors)))
    return report


def main(schedules: int, first: int = 0) -> int:
    """Show how far it is; the exit code is 1 when a rule was broken."""
    from rich.progress import MofNCompleteColumn, Progress

    with Progress(*Progress.get_default_columns(), MofNCompleteColumn()) as progress:
        bar = progress.add_task("schedules", total=schedules)
        report = campaign(
            schedules, lambda now: progress.update(bar, completed=now.schedules), first
        )
    for trace in report.broken.values():
        print(trace, end="\n\n")
    print(
        f"{report.schedules} schedules from seed {first} on, {report.fences} hosts fenced, "
        f"{len(report.broken)} broken"
    )
    return 1 if report.broken else 0


if __name__ == "__main__":
    sys.exit(main(*map(int, sys.argv[1:])))
