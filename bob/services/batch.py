"""Submitting, monitoring and cleaning up Nomad batch jobs.

A job's id does not depend on the leader, so a new leader resumes the job. The caller decides how to
handle a lost host: Nomad can reschedule some work, while other work is tied to its host.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from bob.clients.http import Refused, Unreachable
from bob.clients.nomad import Allocation, Nomad
from bob.clients.nomad.jobs import STDERR
from bob.services.catalogue.render import as_hcl
from bob.waiting import Deadline, sleep

COMPLETE, FAILED = "complete", "failed"  # terminal statuses of a Nomad allocation
LOOK_SECONDS = 1.0
LOG_BYTES = 8000


@dataclass(frozen=True)
class BatchJob:
    """A Nomad batch job. Each of its groups has a task named `task`."""

    nomad: Nomad
    id: str
    task: str

    @property
    def begun(self) -> bool:
        """Whether the job is registered and not stopped, whichever leader submitted it."""
        known = self.nomad.jobs.get(self.id)
        return known is not None and not known["Stop"]

    def begin(self, text: str, variables: Mapping[str, object]) -> None:
        """Submit the HCL job `text` with the given variables."""
        lines = "".join(f"{name} = {as_hcl(value)}\n" for name, value in variables.items())
        self.nomad.jobs.register(self.nomad.jobs.parse(text, lines))

    def looks(self, deadline: Deadline) -> Iterator[tuple[Allocation, ...]]:
        """Poll the allocations each second until the deadline; at least once if Nomad responds."""
        while True:
            try:
                found = self.nomad.state.allocations(self.id)
            except Unreachable:  # a leader election during the job
                pass
            else:
                yield found
            if deadline.passed():
                return
            sleep(LOOK_SECONDS, deadline.clock)

    def await_all(self, deadline: Deadline, placed: Deadline) -> tuple[Allocation, ...]:
        """Return the allocations once all have finished, or at the deadline.

        A job for all nodes may get no allocation, so `placed` limits the wait for the first.
        """
        found: tuple[Allocation, ...] = ()
        for found in self.looks(deadline):
            if all(each.over for each in found) and (found or placed.passed()):
                break
        return found

    def stderr(self, each: Allocation) -> str:
        """Return the end of the task's stderr, or why the task did not start; else ""."""
        try:
            text = self.nomad.rollouts.log(each.id, self.task, STDERR, LOG_BYTES)
        except (Unreachable, Refused):  # its host may just have been lost
            text = ""
        return text or each.start_error

    def last_words(self, each: Allocation) -> str:
        """Return the host and the last line of `stderr`, or "" if there is none."""
        lines = [line for line in self.stderr(each).splitlines() if line.strip()]
        return f"{each.node_name}: {lines[-1]}" if lines else ""

    def end(self) -> None:
        """Purge the job. Idempotent."""
        if self.nomad.jobs.get(self.id):
            self.nomad.jobs.deregister(self.id, purge=True)
