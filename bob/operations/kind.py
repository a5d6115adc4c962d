"""What a kind of operation is, where kinds are found, and how a request for one is recorded.

Each kind is a module: `bob/<subject>/operations/<kind>.py`.
"""

from __future__ import annotations

import importlib
import pkgutil
from abc import ABC, abstractmethod
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import ClassVar

import bob
from bob.errors import GuardRefused, ScopeHeld, Stalled, UsageError
from bob.operations.record import ROBOT, ConsulStore, Operation, Request, State, new_id, requester
from bob.operations.step import OperationContext, Step, records_of
from bob.operations.watch import failure
from bob.state.view import ClusterView

DATA_LOSS = "data-loss"
"""The name of every guard that stands before a loss of data."""


@dataclass(frozen=True)
class SafetyCheck:
    """Something that would be at risk; the operator passes it by naming it.

    `may_pass`: it may be over by itself within seconds, so it is worth another look.
    """

    name: str
    reason: str
    cure: str = ""
    may_pass: bool = False


class Kind(ABC):
    """One kind of operation: what it holds, when it is refused, and its steps.

    `check`, `guards` and `warnings` are pure: they judge a snapshot. The command line asks them
    before the request is recorded, the leader once more before the first step.
    """

    name: ClassVar[str]
    rolls_back: ClassVar[bool] = False
    """A failure before the point of no return aborts it, without waiting for an operator."""

    @abstractmethod
    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        """What nobody else may work on meanwhile; the most telling one first."""

    def check(self, request: Request, view: ClusterView) -> None:  # noqa: B027 - many need nothing
        """Raise a `BobError` when the request makes no sense in this cluster."""

    def done(self, request: Request, view: ClusterView) -> str:
        """Why there is nothing to do ("n4 is a server already"), or "" when there is."""
        return ""

    def guards(self, request: Request, view: ClusterView) -> Iterable[SafetyCheck]:
        """What would be at risk."""
        return ()

    def warnings(self, request: Request, view: ClusterView) -> Iterable[str]:
        """What the operator should know, and which stops nothing."""
        return ()

    @abstractmethod
    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        """What is done, in order. The same request gives the same names."""


def refuse_guarded(guards: Iterable[SafetyCheck], accepted: Collection[str]) -> None:
    """Raise `GuardRefused` with every guard that was not passed by its name."""
    standing = [guard for guard in guards if guard.name not in accepted]
    if standing:
        names = " ".join(f"--accept {guard.name}" for guard in standing)
        cures = " ".join(guard.cure for guard in standing if guard.cure)
        raise GuardRefused(
            "; ".join(guard.reason for guard in standing),
            cure=f"{cures} To override this, add: {names}".strip(),
        )


def plugins(folder: str) -> Mapping[str, str]:
    """What all subjects have in their `folder`: full names of modules by their short ones."""
    found = {}
    for subject in pkgutil.iter_modules(bob.__path__):
        places = [str(Path(root, subject.name, folder)) for root in bob.__path__]
        for module in pkgutil.iter_modules(places):
            found[module.name] = f"bob.{subject.name}.{folder}.{module.name}"
    return found


class _Kinds(Mapping[str, Kind]):
    """All kinds by name, which their modules have, too. Only what is asked for is loaded."""

    def __init__(self) -> None:
        self._modules = {name.replace("_", "-"): at for name, at in plugins("operations").items()}

    def __getitem__(self, name: str) -> Kind:
        kind: Kind = importlib.import_module(self._modules[name]).KIND
        return kind

    def __iter__(self) -> Iterator[str]:
        return iter(self._modules)

    def __len__(self) -> int:
        return len(self._modules)


@cache
def kinds() -> Mapping[str, Kind]:
    """All kinds by name: each module of `bob/<subject>/operations` offers one as `KIND`."""
    return _Kinds()


def kind_of(name: str) -> Kind:
    """The kind of that name. Raises `UsageError`: a newer Bob may have recorded it."""
    if name not in kinds():
        raise UsageError(
            f"this version of bob knows no operation {name!r}",
            cure=f"Available: {', '.join(sorted(kinds()))}. Run the same version of Bob on every "
            "node.",
        )
    return kinds()[name]


@dataclass(frozen=True)
class Submitted:
    """The operation, whether it was there before, and what the operator should know."""

    operation: Operation
    attached: bool
    warnings: tuple[str, ...] = ()


def submit(
    store: ConsulStore, request: Request, view: ClusterView, requested_by: str = ""
) -> Submitted:
    """Record `request`. Nothing is recorded when it is refused.

    Raises what the kind's check raises, `GuardRefused`, and `ScopeHeld` when another operation
    works on the same; an unfinished operation with the same request is returned instead.
    """
    kind = kind_of(request.kind)
    scopes = kind.scopes(request, view)
    if same := under_way(store, request, scopes):
        return Submitted(same, attached=True)
    kind.check(request, view)
    guards = tuple(kind.guards(request, view))
    refuse_guarded(guards, request.accepted)
    operation = Operation(
        id=new_id(),
        kind=kind.name,
        target=request.target,
        scopes=scopes,
        inventory=view.cluster.digest(),
        requested_by=requested_by or requester(),
        bob_version=bob.__version__,
        accepted=tuple(guard.name for guard in guards),
        params=dict(request.params),
        rolls_back=kind.rolls_back,
        steps=records_of(kind.steps(request)),
    )
    try:
        store.create(operation)
    except ScopeHeld:
        if same := under_way(store, request, scopes):  # two operators requested the same at once
            return Submitted(same, attached=True)
        refuse_held(store, scopes)
        raise
    return Submitted(operation, attached=False, warnings=tuple(kind.warnings(request, view)))


def under_way(store: ConsulStore, request: Request, scopes: tuple[str, ...]) -> Operation | None:
    """The unfinished operation with the same request."""
    for scope in scopes:
        if holder := store.active(scope):
            try:
                found, _ = store.read(holder)
            except KeyError:  # it has just been trimmed
                return None
            known = (found.kind, found.target, found.params)
            return found if known == (request.kind, request.target, dict(request.params)) else None
    return None


def refuse_held(store: ConsulStore, scopes: tuple[str, ...], target: str | None = None) -> None:
    """Raise `ScopeHeld` that tells which operation works on one of `scopes`; `Stalled` when it
    goes on only if a person says so.

    With `target` only one that is about the same node, service or cluster counts.
    """
    for scope in scopes:
        if holder := store.active(scope):
            try:
                found, _ = store.read(holder)
            except KeyError:  # it has just been trimmed
                continue
            if target not in (None, found.target):
                continue
            held = (
                f"{scope} is held by {found.kind} {found.target} ({found.state}, operation "
                f"{found.id}, requested by {found.requested_by or 'unknown'})"
            )
            if way := _way_on(found):
                raise Stalled(held, cure=way)
            raise ScopeHeld(held, cure=f"Wait for it (bob op watch {found.id}), then try again.")


def _way_on(operation: Operation) -> str:
    """What a person has to do before the operation goes on; "" when the robot goes on with it."""
    if operation.state is State.PAUSED:
        back = f"; or roll it back: bob op abort {operation.id}" if operation.abortable else ""
        return f"To continue it: bob op resume {operation.id}{back}."
    if operation.state is State.FAILED and operation.requested_by != ROBOT:
        error = failure(operation)
        return error.cure if error else ""
    return ""
