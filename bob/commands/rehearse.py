"""`bob rehearse`: fail a host on purpose, and report which services survived."""

from __future__ import annotations

import json
import time
from contextlib import suppress
from typing import TYPE_CHECKING, Annotated, Literal

import typer
from rich.markup import escape

from bob import console
from bob.commands._cluster import load_context
from bob.commands._operation import Options, operation, record
from bob.commands._watch import attend, print_operation, unfinished
from bob.errors import BobError, Degraded, PreflightRefused
from bob.keys import REHEARSAL_KEY

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from bob.operations.record import Operation
    from bob.services.outages import Meter, Outage, Sample, ServiceEndpoint
    from bob.state.operator_context import Context

SCHEMA = "bob/rehearse/1"


@operation()
def rehearse(
    host: Annotated[str, typer.Argument(metavar="HOST", help="The node to fail.")],
    lasts: Annotated[
        str, typer.Option("--for", metavar="TIME", help="The length of the outage: 30s, 5m.")
    ] = "30s",
    by: Annotated[
        Literal["bmc", "agents"] | None,
        typer.Option(
            help="Power it off through its BMC, or kill its agents and services. Default: bmc, if "
            "it has credentials."
        ),
    ] = None,
    *,
    options: Options,
) -> None:
    """Fail a host on purpose, measure the downtime, and bring it back.

    The robot brings the host back even if this command is interrupted. Exits 9 if a service stayed
    down, or the host's VMs were not evacuated.
    """
    from bob.members.operations.rehearse import AGENTS, BMC
    from bob.members.rehearsal import preparing
    from bob.operations.record import Request, new_id
    from bob.services.deploy.run import HEALTHY_SECONDS

    seconds = preparing.parse_length(lasts)
    context = load_context(options.cluster)
    preparing.refuse_paused(context)
    login = None if by == AGENTS else preparing.bmc_login(context, host, needed=by == BMC)
    way = BMC if login else AGENTS
    key = new_id() if login else ""
    params = {"seconds": seconds, "by": way, "login": key}
    request = Request("rehearse", host, params, tuple(options.accept or ()))
    meters: list[Meter] = []

    def prepare() -> None:
        if not options.detach:
            meters.append(_meter(context))
        if login:
            preparing.store_login(context, key, login)

    how = "powered off through its BMC" if login else "cut off by killing its agents and services"
    question = f"Fail {host} now? It will be {how} for {seconds} s."
    try:
        submitted = record(context, request, yes=options.yes, question=question, prepare=prepare)
    except BobError:
        if meters and login:  # another request won the race, so withdraw the credentials
            preparing.store_login(context, key, None)
        raise
    if isinstance(submitted, str):  # not expected: a rehearsal always has work to do
        raise PreflightRefused(submitted)
    if options.detach:
        print_operation(submitted.operation, options.output, cluster=context.cluster)
        raise unfinished(submitted.operation.id)
    (meter,) = meters
    ended = attend(context, submitted.operation.id)
    over = time.monotonic()
    with console.err.status("waiting until every service responds"):
        samples = meter.stop(HEALTHY_SECONDS)
    _report(context, ended, meter, samples, over, options)


def _meter(context: Context) -> Meter:
    """Start measuring the availability of every deployed service."""
    from bob.commands._cluster import catalogue_of
    from bob.keys import SERVICES
    from bob.services.outages import Meter, doors

    consul = context.consul()
    catalogue = catalogue_of(consul)
    deployed = [key.removeprefix(SERVICES) for key in consul.kv.keys(SERVICES)]

    def look() -> Sequence[ServiceEndpoint]:
        return doors(consul, catalogue, deployed)

    with console.err.status("probing every service"):
        meter = Meter(look)
        meter.start()
    return meter


def _report(
    context: Context,
    ended: Operation,
    meter: Meter,
    samples: Mapping[str, Sequence[Sample]],
    over: float,
    options: Options,
) -> None:
    """Print the results, then raise the operation's error, or `Degraded` if recovery failed.

    `over` is the time the operation finished, on the samples' clock.
    """
    from bob.members.rehearsal.evacuation import await_evacuation
    from bob.operations.watch import failure
    from bob.services.outages import judge
    from inventory import NetworkName

    back, last = ended.step("back").started, ended.step("back").finished
    began = over - (last - back).total_seconds() if back and last else over
    doors, moved = meter.doors, meter.moved_from(ended.target)
    found = {
        name: judge(each, began, moved=name in moved, seconds=ended.params["seconds"])
        for name, each in samples.items()
    }
    lost = [name for name, outage in found.items() if outage.before and not outage.survived]
    error = failure(ended)
    with console.err.status(f"waiting until compute HA is done with {ended.target}"):
        stuck = error is None and not await_evacuation(context.consul(), ended.target)
    view = {
        "schema": SCHEMA,
        "cluster": context.cluster,
        "host": ended.target,
        "by": ended.params["by"],
        "came_through": not (lost or stuck or error),
        "services": [
            {
                "name": name,
                "asked_at": doors[name].text,
                "answered_before": outage.before,
                "silent_seconds": round(outage.silent, 1),
                "needs_host": name in lost,
            }
            for name, outage in found.items()
        ],
        "operation": ended.model_dump(mode="json"),
    }
    if not error:
        silent = {name: round(each.silent, 1) for name, each in found.items() if each.before}
        with suppress(BobError):  # best effort: saved only for `bob what-if`
            result = {"host": ended.target, "at": time.time(), "services": silent}
            context.management().kv.put(REHEARSAL_KEY, json.dumps(result))
    console.emit(view, options.output, lambda: _draw(ended.target, found, doors))
    own = next(
        (str(n.addresses[NetworkName.MGMT]) for n in context.nodes if n.name == ended.target), ""
    )
    if any(door.path and len(door.addresses) > 1 and door.knows(own) for door in doors.values()):
        console.err.print(
            "[yellow]warning:[/] clients that use the load balancer at the address of "
            f"{ended.target} got no response. For a VIP with failover: bob deploy keepalived"
        )
    if error:
        raise error
    if stuck:
        raise Degraded(
            f"compute HA has not finished with {ended.target}, so its VMs may still be down",
            cure=f"For the cause: bob ha explain {ended.target}",
        )
    if lost:
        raise Degraded(
            f"{', '.join(lost)} would not have survived the loss of {ended.target}",
            cure=f"To see where it runs, and why: bob service show {lost[0]}",
        )


def _draw(host: str, found: Mapping[str, Outage], doors: Mapping[str, ServiceEndpoint]) -> None:
    """Print each service's downtime and outcome."""
    from rich.table import Table

    table = Table(box=None, pad_edge=False, header_style="bold")
    for title in ("SERVICE", "DOWNTIME", "WITHOUT " + host.upper(), "PROBED AT"):
        table.add_column(title, no_wrap=title != "PROBED AT")
    for name, outage in found.items():
        verdict = "[green]survived[/]" if outage.alone else "[red]did not respond[/]"
        if outage.moved and not outage.alone:
            verdict = "[yellow]restarted elsewhere[/]"
        if not outage.before:
            verdict = "[yellow]was already down[/]"
        table.add_row(name, f"{outage.silent:.1f} s", verdict, escape(doors[name].text))
    if found:
        console.out.print(table)
    else:
        console.out.print("No service is deployed, so there was nothing to measure.")
    well = sum(outage.survived for outage in found.values())
    console.out.print(f"{host} is back. {well} of {len(found)} services responded without it.")
