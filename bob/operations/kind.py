"""Kinds of operation: their base class, their discovery, and the submission of requests.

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
"""The name shared by all safety checks that protect against data loss."""


@dataclass(frozen=True)
class SafetyCheck:
    """A risk that blocks a request unless the operator accepts it by name.

    `may_pass`: the risk may clear by itself within seconds, so it is worth checking again.
    """

    name: str
    reason: str
    cure: str = ""
    may_pass: bool = False


class Kind(ABC):
    """A kind of operation: what it locks, when it is refused, and its steps.

    `check`, `guards` and `warnings` are pure functions of a snapshot. The CLI calls them on
    submission, and the leader repeats `check` and `guards` before the first step.
    """

    name: ClassVar[str]
    rolls_back: ClassVar[bool] = False
    """Whether a failure before the point of no return aborts the operation automatically."""
    installs_bob: ClassVar[bool] = False
    """Whether it puts the requester's Bob on the nodes. The robot refuses an older one."""

    @abstractmethod
    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        """Return the scopes to lock, the most descriptive first."""

    def check(self, request: Request, view: ClusterView) -> None:  # noqa: B027 - many need nothing
        """Raise a `BobError` when the request makes no sense in this cluster."""

    def done(self, request: Request, view: ClusterView) -> str:
        """Return why there is nothing to do ("n4 is a server already"), or "" otherwise."""
        return ""

    def guards(self, request: Request, view: ClusterView) -> Iterable[SafetyCheck]:
        """Return the safety checks that the request fails."""
        return ()

    def warnings(self, request: Request, view: ClusterView) -> Iterable[str]:
        """Return warnings for the operator that do not block the request."""
        return ()

    @abstractmethod
    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        """Return the steps in order. The same request must yield the same step names."""


def refuse_guarded(guards: Iterable[SafetyCheck], accepted: Collection[str]) -> None:
    """Raise `GuardRefused`, listing every safety check that was not accepted by name."""
    standing = [guard for guard in guards if guard.name not in accepted]
    if standing:
        names = " ".join(f"--accept {guard.name}" for guard in standing)
        cures = " ".join(guard.cure for guard in standing if guard.cure)
        raise GuardRefused(
            "; ".join(guard.reason for guard in standing),
            cure=f"{cures} To override this, add: {names}".strip(),
        )


def plugins(folder: str) -> Mapping[str, str]:
    """Find the modules in `bob/<subject>/<folder>` and map their short names to full names."""
    found = {}
    for subject in pkgutil.iter_modules(bob.__path__):
        places = [str(Path(root, subject.name, folder)) for root in bob.__path__]
        for module in pkgutil.iter_modules(places):
            found[module.name] = f"bob.{subject.name}.{folder}.{module.name}"
    return found


class _Kinds(Mapping[str, Kind]):
    """A lazily imported mapping of all kinds, keyed by names derived from their modules."""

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
    """Return all kinds by name. Each module in `bob/<subject>/operations` exports a `KIND`."""
    return _Kinds()


def kind_of(name: str) -> Kind:
    """Return the named kind. Raises `UsageError` if unknown, as it may be from a newer Bob."""
    if name not in kinds():
        raise UsageError(
            f"this version of bob knows no operation {name!r}",
            cure=f"Available: {', '.join(sorted(kinds()))}. Run the same version of Bob on every "
            "node.",
        )
    return kinds()[name]


@dataclass(frozen=True)
class Submitted:
    """The result of `submit`: the operation, whether it already existed, and any warnings."""

    operation: Operation
    attached: bool
    warnings: tuple[str, ...] = ()


def submit(
    store: ConsulStore, request: Request, view: ClusterView, requested_by: str = "", ident: str = ""
) -> Submitted:
    """Record `request` as an operation, or return an unfinished one with the same request.

    Raises any error from the kind's `check`, `GuardRefused`, or `ScopeHeld` if another operation
    holds one of the scopes. A refused request is not recorded. An `ident` is recorded only once.
    """
    kind = kind_of(request.kind)
    scopes = kind.scopes(request, view)
    if same := under_way(store, request, scopes):
        return Submitted(same, attached=True)
    kind.check(request, view)
    guards = tuple(kind.guards(request, view))
    refuse_guarded(guards, request.accepted)
    operation = Operation(
        id=ident or new_id(),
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
        if same := under_way(store, request, scopes):  # an identical request won the race
            return Submitted(same, attached=True)
        refuse_held(store, scopes)
        raise
    return Submitted(operation, attached=False, warnings=tuple(kind.warnings(request, view)))


def under_way(store: ConsulStore, request: Request, scopes: tuple[str, ...]) -> Operation | None:
    """Return the unfinished operation with the same request, if any."""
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
    """Raise `ScopeHeld`, naming the holder, if an operation holds one of `scopes`.

    Raises `Stalled` instead if the holder cannot continue without an operator. With `target`, only
    an operation on that node, service or cluster counts.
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
    """Return what an operator must do to continue the operation, or "" if the robot will."""
    if operation.state is State.PAUSED:
        back = f"; or roll it back: bob op abort {operation.id}" if operation.abortable else ""
        return f"To continue it: bob op resume {operation.id}{back}."
    if operation.state is State.FAILED and operation.requested_by != ROBOT:
        error = failure(operation)
        return error.cure if error else ""
    return ""
