"""`bob plan`: show what `bob apply` would do to reconcile the cluster with the inventory."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import closing
from pathlib import Path
from typing import TYPE_CHECKING, Any

import typer
from rich.markup import escape

from bob import console
from bob.commands._cluster import DEFAULT_FILE, FileOption, load_cluster, load_context
from bob.console import Format, OutputOption
from bob.errors import CHANGES_PENDING

if TYPE_CHECKING:
    from bob.operations.record import Request
    from bob.state.operator_context import Context
    from bob.state.view import ClusterView
    from inventory import Cluster

SCHEMA = "bob/plan/1"
SIGNS = {"add-node": "[green]+[/]", "remove-node": "[red]-[/]"}


def plan(file: FileOption = DEFAULT_FILE, output: OutputOption = Format.TEXT) -> None:
    """Compare the inventory with the cluster. Exits 4 if they differ."""
    context, requests, by_hand, follow = _compare_all(file)
    view = {
        "schema": SCHEMA,
        "cluster": context.cluster,
        "operations": [as_json(request) for request in requests],
        "by_hand": list(by_hand),
        "follows": list(follow),
    }

    def draw() -> None:
        if not requests and not by_hand:
            console.out.print(f"Cluster {context.cluster} matches {escape(str(file))}.")
        draw_plan(requests, by_hand)
        for line in follow:
            console.out.print(f"  [dim]=[/] {escape(line)}")
        if requests:
            console.out.print("Next: bob apply")

    console.emit(view, output, draw)
    if requests or by_hand:
        raise typer.Exit(CHANGES_PENDING)


def _compare_all(
    file: Path,
) -> tuple[Context, tuple[Request, ...], tuple[str, ...], tuple[str, ...]]:
    """Diff the inventory and the cluster, including job drift and later automatic scaling."""
    from bob.commands._plan import by_hand, differences, following
    from bob.services.catalogue import Catalogue

    context, wanted, view = _look(file)
    requests = differences(wanted, view)
    other = (*by_hand(wanted, view), *_jobs(context, view))
    return context, requests, other, following(wanted, view, Catalogue()) if requests else ()


def _jobs(context: Context, view: ClusterView) -> Iterator[str]:
    """Describe how the deployed services' jobs differ from what `bob deploy` would submit."""
    from bob.services.catalogue import Catalogue
    from bob.services.plans import plan_services

    known = Catalogue().extended(view.catalogue)
    names = [name for name in sorted(view.services) if name in known.names()]
    for found in plan_services(context.nomad(), context.consul(), known, names, view):
        for line in (found.error,) if found.error else found.changes:
            yield f"{found.service}: {line}: bob deploy {found.service}"


def compare(file: Path) -> tuple[Context, Cluster, tuple[Request, ...], tuple[str, ...]]:
    """Return the context, the inventory, the operations to run and the manual changes."""
    from bob.commands._plan import by_hand, differences

    context, wanted, view = _look(file)
    if wanted.free_addresses != view.cluster.free_addresses:
        from bob.cloud.networks import refuse_wrong_addresses

        refuse_wrong_addresses(context.consul(), wanted)
    before = {node.name: node.vm_nic for node in view.cluster.nodes}
    if changed := [n for n in wanted.nodes if n.vm_nic not in (None, before.get(n.name, n.vm_nic))]:
        from bob.clients.ssh import make_fleet
        from bob.provision.host.fitness import check_vm_nics

        with closing(make_fleet(wanted, context.folder)) as fleet:
            check_vm_nics(fleet, changed)
    return context, wanted, differences(wanted, view), by_hand(wanted, view)


def _look(file: Path) -> tuple[Context, Cluster, ClusterView]:
    from bob.state.cluster_records import sense

    wanted = load_cluster(file)
    context = load_context(wanted.name)
    view = sense({net: context.consul(net) for net in context.networks}, context.nomad())
    return context, wanted.in_order_of(view.cluster), view


def draw_plan(requests: Sequence[Request], by_hand: Sequence[str]) -> None:
    """Print the operations in order, then the differences that need manual action."""
    from bob.commands._plan import sentence

    for request in requests:
        sign = SIGNS.get(request.kind, "[yellow]~[/]")
        console.out.print(f"  {sign} {escape(sentence(request))}")
    for line in by_hand:
        console.out.print(f"  [yellow]![/] {escape(line)}")


def as_json(request: Request) -> dict[str, Any]:
    """Return the JSON view of a planned operation."""
    from bob.commands._plan import sentence

    return {
        "kind": request.kind,
        "target": request.target,
        "params": dict(request.params),
        "title": sentence(request),
    }
