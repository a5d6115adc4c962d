"""The base class of server steps, which probe a cluster view and tolerate leader changes."""

from __future__ import annotations

from abc import abstractmethod

from bob.errors import DeadlinePassed, Temporary
from bob.operations.step import DONE, Need, OperationContext, Probe, Step, needed
from bob.state.view import ClusterView
from bob.waiting import Deadline, sleep

LOOK_SECONDS = 0.5  # polling interval; each view costs a dozen requests


class ServerStep(Step[OperationContext]):
    """A step for one node, which is done when `lack` returns an empty string."""

    timeout = 180.0
    attempts = 6  # each leader change may cost one, and the target may be the robot's own node

    def __init__(self, node: str) -> None:
        self.node = node

    @abstractmethod
    def lack(self, context: OperationContext, view: ClusterView) -> str:
        """Describe what remains to be done, or return "" if the step is complete."""

    def probe(self, context: OperationContext) -> Probe:
        try:
            lack = self.lack(context, context.view())
        except Temporary as error:
            return needed(str(error))
        return needed(lack) if lack else DONE

    def wait(self, context: OperationContext, deadline: Deadline, cure: str) -> None:
        """Poll until the step is complete, reporting what it is waiting for."""
        said = ""
        while (found := self.probe(context)).need is not Need.DONE:
            if deadline.passed():
                message = f"{self.title}: timed out after {deadline.seconds:.0f} s: {found.reason}"
                raise DeadlinePassed(message, cure=cure)
            if found.reason != said:
                said = found.reason
                context.say(f"waiting up to {deadline.seconds:.0f} s: {said}")
            sleep(LOOK_SECONDS, deadline.clock)
