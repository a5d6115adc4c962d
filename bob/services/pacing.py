"""Throttles service starts according to host load.

Starting everything at once on saturated CPUs is no faster, and starves the Consul and Nomad
servers.
"""

from __future__ import annotations

import threading
from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager

from bob.clients.nomad import JobState
from bob.clients.nomad.state import SERVICE
from bob.operations.step import OperationContext
from bob.state.cluster_records import saturated_hosts
from bob.waiting import Deadline, sleep

AT_ONCE = 3  # services that may be starting while most hosts are saturated
PATIENCE_SECONDS = 120.0  # a service that never comes up must not hold up the others
LOOK_SECONDS = 2.0
_STARTING = threading.Lock()  # keeps parallel steps from taking the same free slot


def starting(jobs: Iterable[JobState]) -> list[str]:
    """List the services whose instances are not yet placed or still await a health verdict."""
    return sorted(
        job.id
        for job in jobs
        if job.type == SERVICE
        and not job.stopped
        and (not job.allocations or any(not a.over and a.healthy is None for a in job.allocations))
    )


def must_wait(saturated: Collection[bool], others: Collection[str]) -> bool:
    """Return whether a new service must wait for the `others`, which are starting."""
    return len(others) >= AT_ONCE and 2 * sum(saturated) > len(saturated)


@contextmanager
def paced(context: OperationContext, name: str) -> Iterator[None]:
    """Wait until the hosts can take a new service. Register it inside this context."""
    limit = Deadline(PATIENCE_SECONDS, context.clock)
    while True:
        with _STARTING:
            saturated = saturated_hosts(context.consul).values()
            others = starting(context.nomad.state.job_states()) if any(saturated) else []
            if limit.passed() or not must_wait(saturated, others):
                yield
                return
        context.say(f"{name}: the CPUs are saturated; waiting for {', '.join(others)} to start")
        sleep(LOOK_SECONDS, context.clock)
