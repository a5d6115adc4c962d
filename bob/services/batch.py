"""Work that a job of Nomad does once, and then ends: begun, followed and cleared away.

The id of the job is the same whoever leads, so another leader goes on with it. What it means that a
host is lost differs, and whoever follows the work decides it: Nomad begins some work anew on
another host, and other work needs the very host that it had.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from bob.clients.http import Refused, Unreachable
from bob.clients.nomad import Allocation, Nomad
from bob.clients.nomad.jobs import STDERR
from bob.services.catalogue.render import as_hcl
from bob.waiting import Deadline, sleep

COMPLETE, FAILED = "complete", "failed"  # Nomad's words for how an allocation ended
LOOK_SECONDS = 1.0
LOG_BYTES = 8000


@dataclass(frozen=True)
class BatchJob:
    """One job by its id; each of its groups has a task of this name."""

    nomad: Nomad
    id: str
    task: str

    @property
    def begun(self) -> bool:
        """Nomad has it, from us or from a leader before."""
        known = self.nomad.jobs.get(self.id)
        return known is not None and not known["Stop"]

    def begin(self, text: str, variables: Mapping[str, object]) -> None:
        """Have Nomad do what a job in HCL says."""
        lines = "".join(f"{name} = {as_hcl(value)}\n" for name, value in variables.items())
        self.nomad.jobs.register(self.nomad.jobs.parse(text, lines))

    def looks(self, deadline: Deadline) -> Iterator[tuple[Allocation, ...]]:
        """Its allocations every second until the deadline; once at least, if Nomad answers."""
        while True:
            try:
                found = self.nomad.state.allocations(self.id)
            except Unreachable:  # a change of leader in the middle of the work
                pass
            else:
                yield found
            if deadline.passed():
                return
            sleep(LOOK_SECONDS, deadline.clock)

    def await_all(self, deadline: Deadline, placed: Deadline) -> tuple[Allocation, ...]:
        """Its allocations once all are over, or at the deadline. A job for all nodes may get none:
        `placed` limits the wait for the first."""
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
        """Leave nothing of it. Safe to repeat."""
        if self.nomad.jobs.get(self.id):
            self.nomad.jobs.deregister(self.id, purge=True)
