"""`bob apply`: reconcile the cluster with the inventory file, one operation at a time."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import typer
from rich.markup import escape

from bob import console
from bob.commands._cluster import DEFAULT_FILE, FileOption, load_cluster
from bob.commands._operation import AcceptOption
from bob.commands.plan import as_json, compare, draw_plan
from bob.console import Format, OutputOption, YesOption
from bob.errors import CHANGES_PENDING, ScopeHeld, Stalled
from bob.waiting import Deadline, sleep

if TYPE_CHECKING:
    from bob.operations.record import Operation, Request
    from bob.state.bmc_accounts import Account
    from bob.state.operator_context import Context
    from inventory import Cluster

SCHEMA = "bob/apply/1"
HELD_SECONDS = 900.0  # the robot may be promoting several servers in sequence
LOOK_SECONDS = 2.0


def register(app: typer.Typer) -> None:
    """Add `bob apply`."""
    app.command("apply")(apply_plan)


def apply_plan(
    file: FileOption = DEFAULT_FILE,
    accept: AcceptOption = None,
    yes: YesOption = False,
    output: OutputOption = Format.TEXT,
) -> None:
    """Apply the changes that `bob plan` shows.

    Nodes join in parallel; other changes run in sequence and stop at the first failure.
    """
    context, wanted, requests, by_hand = compare(file)
    logins = new_logins(context, wanted)
    if output is Format.TEXT:
        draw_plan(requests, by_hand)
        if logins:
            console.out.print(f"  [yellow]~[/] store the BMC credentials of {', '.join(logins)}")
    if requests or logins:
        console.confirm(f"Apply this to the cluster {context.cluster}?", yes=yes)
    _bring(context, logins)
    made: list[Operation] = []
    left = list(requests)
    try:
        for part in _parts(requests, accept or ()):
            ended = _carry_out(context, file, part)
            made += ended
            left = _left(left, part, ended)
            _raise_first_failure(ended)
    finally:
        _emit(context, made, left, by_hand, list(logins), output)
    if by_hand:
        raise typer.Exit(CHANGES_PENDING)


def new_logins(context: Context, wanted: Cluster) -> Mapping[str, Account]:
    """Return the BMC credentials that compute HA does not have yet.

    They are not part of a plan, because only a user who can apply it may read the stored ones.
    """
    from bob.state import bmc_accounts as accounts

    return accounts.new(context, wanted.nodes) if wanted.compute_ha else {}


def _bring(context: Context, logins: Mapping[str, Account]) -> None:
    from bob.state import bmc_accounts as accounts
    from bob.state.cluster_records import ClusterRecords

    if logins:
        accounts.remember(ClusterRecords(context.management()), logins)


def _parts(requests: Sequence[Request], accept: Sequence[str]) -> Iterator[list[Request]]:
    """Split the requests into batches: all node joins together, then each other one alone."""
    from bob.commands._plan import ADD

    if joining := [request for request in requests if request.kind == ADD]:
        yield joining
    for request in requests:
        if request.kind != ADD:
            yield [replace(request, accepted=tuple(accept))]


def _carry_out(context: Context, file: Path, part: list[Request]) -> list[Operation]:
    """Submit a batch of operations, and wait until each has succeeded or failed."""
    from bob.commands._plan import ADD, REMOVE, UPGRADE
    from bob.commands._watch import attend
    from bob.commands.upgrade import staged
    from bob.members.removal.local import forget_here

    first = part[0]
    if first.kind == ADD:
        begun = _join(context, file, [request.target for request in part])
    else:
        if first.kind == UPGRADE:
            first = replace(first, params=staged(context, load_cluster(file), first.accepted))
        begun = _record(context, first)
    ended = [attend(context, operation.id) for operation in begun]
    if first.kind == REMOVE and not _failed(ended):
        forget_here(context, first.target)
    return ended


def _left(
    left: Sequence[Request], part: Sequence[Request], ended: Sequence[Operation]
) -> list[Request]:
    """Return the requests left after a batch. One that needed no operation counts as done."""
    failed = {operation.target for operation in _failed(ended)}
    targets = [(request.kind, request.target) for request in part if request.target not in failed]
    return [request for request in left if (request.kind, request.target) not in targets]


def _failed(ended: Sequence[Operation]) -> list[Operation]:
    from bob.operations.watch import failure

    return [operation for operation in ended if failure(operation)]


def _raise_first_failure(ended: Sequence[Operation]) -> None:
    from bob.operations.watch import failure

    for operation in ended:
        if error := failure(operation):
            raise error


def _record(context: Context, request: Request) -> list[Operation]:
    """Submit a request, waiting for held scopes: the last batch may have triggered robot work."""
    from bob.commands._operation import record

    deadline, told = Deadline(HELD_SECONDS), False
    while True:
        try:
            submitted = record(context, request, yes=True)
        except ScopeHeld as held:
            if isinstance(held, Stalled) or deadline.passed():
                raise
            if not told:
                console.err.print(f"waiting: {escape(held.message)}")
            told = True
            sleep(LOOK_SECONDS, deadline.clock)
        else:
            return [] if isinstance(submitted, str) else [submitted.operation]


def _join(context: Context, file: Path, names: list[str]) -> list[Operation]:
    from bob.commands.add_node import Options, bring_in, new_nodes, sort_out
    from bob.state.cluster_records import sense

    nodes, ssh = new_nodes(context, names, file, Options())
    view = sense({net: context.consul(net) for net in context.networks}, context.nomad())
    _, begun, new = sort_out(context, view, nodes)
    if new:
        begun |= bring_in(context, view, new, ssh, yes=True)
    return list(begun.values())


def _emit(
    context: Context,
    made: Sequence[Operation],
    left: Sequence[Request],
    by_hand: Sequence[str],
    logins: Sequence[str],
    output: Format,
) -> None:
    from bob.commands._plan import sentence

    view: dict[str, Any] = {
        "schema": SCHEMA,
        "cluster": context.cluster,
        "operations": [operation.model_dump(mode="json") for operation in made],
        "left": [as_json(request) for request in left],
        "by_hand": list(by_hand),
        "logins": list(logins),
    }

    def draw() -> None:
        for operation in made:
            name = f"{operation.kind} {operation.target}"
            console.out.print(escape(f"{name}: {operation.state}  ({operation.id})"))
        for request in left:
            console.out.print(f"[yellow]left:[/] {escape(sentence(request))}")
        if logins:
            console.out.print(f"Stored the BMC credentials of {', '.join(logins)}.")
        if not made and not left and not logins:
            console.out.print("Nothing to do.")

    console.emit(view, output, draw)
