"""Makes a sandbox's daemons interrupt an emulated guest less often."""

import os
from contextlib import contextmanager, suppress
from pathlib import Path

BATCH, NORMAL = (os.SCHED_BATCH, 10_000_000), (os.SCHED_OTHER, 50_000)


def _schedule(sandbox, policy, slack):
    """Set each thread's policy and timer slack. A host that boots inherits its mainboard's."""
    for directory, _, _ in os.walk(sandbox.hierarchies.unified_dir(sandbox.layout.cgroup)):
        threads = []
        with suppress(OSError):  # the unit has stopped
            threads = Path(directory, "cgroup.threads").read_text().split()
        for each in map(int, threads):
            with suppress(FileNotFoundError, ProcessLookupError):
                if os.sched_getscheduler(each) in (os.SCHED_OTHER, os.SCHED_BATCH):
                    os.sched_setscheduler(each, policy, os.sched_param(0))
                    Path(f"/proc/{each}/timerslack_ns").write_text(str(slack))


@contextmanager
def batched(sandbox):
    """Coalesce timers and turn off wakeup preemption. This adds latency: not for benchmarks."""
    _schedule(sandbox, *BATCH)
    try:
        yield
    finally:
        _schedule(sandbox, *NORMAL)
