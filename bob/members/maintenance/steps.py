"""The steps of `maintain`: mark and drain a node, then admit and unmark it with `--off`."""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress

from bob.clients.nomad import Allocation, Node
from bob.clients.nomad.state import SYSBATCH, SYSTEM
from bob.errors import DeadlinePassed, Permanent
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.services.pacing import starting
from bob.services.places import short
from bob.state.view import MAINTENANCE, MEMBER
from bob.waiting import Deadline, wait_for

# Added to the drain deadline: instances stopped at the deadline may take their `kill_timeout`.
STOPPING_SECONDS = 60.0
REPLACED_SECONDS = 60.0  # wait for replacements to start; a pinned instance gets none
HEALTHY_SECONDS = 300.0  # Nomad's default `healthy_deadline` for a migrated instance
LOOK_SECONDS = 0.5
VIEW_SECONDS = 2.0  # between reads of the whole cluster's state


class Mark(Step[OperationContext]):
    """Mark the node as in maintenance, which excludes it from placement and promotion."""

    name = "mark"
    title = "Mark the node as in maintenance"

    def probe(self, context: OperationContext) -> Probe:
        return _marked(context, MAINTENANCE)

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        context.records.change_node(context.target, state=MAINTENANCE)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        context.records.change_node(context.target, state=MEMBER)


class Drain(Step[OperationContext]):
    """Drain the node. Nomad migrates a few instances per service at a time; system jobs stay.

    If the node dies, the drain is cancelled, because the replacement instances would wait for it
    (measured). Nomad reschedules them once the node is down.
    """

    name = "drain"
    title = "Drain the node"

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        self.timeout = seconds + STOPPING_SECONDS

    def probe(self, context: OperationContext) -> Probe:
        node = node_of(context)
        if node.eligible:
            return needed("it is still eligible for new instances")
        if node.draining:
            return needed("it is being drained")
        left = _left(context, node)
        return needed(f"it has {len(left)} instances") if left else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        first = node_of(context)
        before = _left(context, first)
        count = len(before)
        if first.ready and not first.draining:
            context.nomad.nodes.drain(first.id, self._seconds)
        left: tuple[Allocation, ...] = ()

        def empty() -> bool:
            nonlocal left
            node = node_of(context)
            left = _left(context, node)
            # Nomad may miss the last instance's exit and keep draining until its own deadline.
            if node.draining and not (node.ready and left):
                context.nomad.nodes.end_drain(node.id, eligible=False)
            context.say(
                f"{max(count - len(left), 0)} of {count} instances moved"
                + ("" if node.ready else f"; {node.name} is down, so the rest are rescheduled")
            )
            return not left and not node_of(context).draining

        try:
            wait_for(
                empty, what=f"{context.target} drained", deadline=deadline, interval=LOOK_SECONDS
            )
        except DeadlinePassed as error:
            names = ", ".join(sorted({allocation.job for allocation in left}))
            raise DeadlinePassed(
                f"{error}; remaining: {names or 'nothing, but Nomad is still draining it'}",
                cure="Check these jobs in the Nomad UI (bob ui), then: bob op retry",
            ) from error
        self._await_replacements(context, {allocation.job for allocation in before})

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        context.nomad.nodes.end_drain(node_of(context).id, eligible=True)

    def _await_replacements(self, context: OperationContext, jobs: Collection[str]) -> None:
        """Wait until the replacements of the drained instances are healthy.

        Nomad waits for each but the last. A missing one does not fail the drain: the reconciler
        reports it.
        """
        if not jobs:
            return
        missing: tuple[str, ...] = ()
        placement = Deadline(REPLACED_SECONDS, context.clock)

        def complete() -> bool:
            nonlocal missing
            view = context.view()
            late = starting(job for job in view.jobs.values() if job.id in jobs)
            missing = (*short(view, jobs), *(f"{name} is not healthy yet" for name in late))
            return view.nomad_known and not late and (not missing or placement.passed())

        with suppress(DeadlinePassed):
            deadline = Deadline(HEALTHY_SECONDS, context.clock)
            wait_for(complete, what="replacements", deadline=deadline, interval=VIEW_SECONDS)
        if missing:
            context.say(f"{context.target} is drained; {', '.join(missing)}")


class Admit(Step[OperationContext]):
    """Make the node eligible again. Instances return only with the next change."""

    name = "admit"
    title = "Make the node eligible again"

    def probe(self, context: OperationContext) -> Probe:
        node = node_of(context)
        return DONE if node.eligible and not node.draining else needed("it is ineligible")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        context.nomad.nodes.end_drain(node_of(context).id, eligible=True)


class Unmark(Step[OperationContext]):
    """Change the node's state from maintenance back to member."""

    name = "unmark"
    title = "Clear the maintenance mark"

    def probe(self, context: OperationContext) -> Probe:
        return _marked(context, MEMBER)

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        context.records.change_node(context.target, state=MEMBER)


def node_of(context: OperationContext) -> Node:
    """Return the target's Nomad node, preferring a ready one if several share its name."""
    named = [node for node in context.nomad.state.nodes() if node.name == context.target]
    if not named:
        raise Permanent(
            f"Nomad does not know {context.target}", cure=f"Add it: bob add-node {context.target}"
        )
    return max(named, key=lambda node: node.ready)


def _left(context: OperationContext, node: Node) -> tuple[Allocation, ...]:
    """Return the unfinished allocations that the drain still has to migrate or stop."""
    return tuple(
        allocation
        for allocation in context.nomad.nodes.allocations(node.id)
        if not allocation.over and allocation.job_type not in (SYSTEM, SYSBATCH)
    )


def _marked(context: OperationContext, state: str) -> Probe:
    spec = context.records.nodes().get(context.target)
    if spec is None:
        raise Permanent(f"{context.target} is no longer a node of this cluster")
    return DONE if spec.state == state else needed(f"it is marked {spec.state}")
