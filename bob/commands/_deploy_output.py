"""What `bob deploy` prints: its plan and its result."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from bob import console

if TYPE_CHECKING:
    from bob.services.deploy.images import Found
    from bob.services.deploy.intent import Intent
    from bob.services.deploy.run import Outcome
    from bob.state.operator_context import Context

SCHEMA = "bob/deploy/2"
SHOWN = 200  # characters of a response to print


def show_plan(first: Intent | None, found: Found, intent: Intent, more: Sequence[str]) -> None:
    """Print the steps, and any warnings."""
    from rich.markup import escape

    from bob.services.job_diff import summarize

    steps = [
        *(first.lines() if first else ()),
        *(f"{name}: upload its image from this workstation" for name in found.here),
        *(f"{name}: build its image on this workstation" for name in found.nearly),
        *(f"{name}: build its image on a host (a few minutes)" for name in found.missing),
        *intent.lines(summarize),
        *more,
    ]
    for error in intent.silent.values():
        console.err.print(f"[yellow]warning:[/] {escape(str(error))}; skipped for now")
    for line in dict.fromkeys(steps):
        console.err.print(f"  [green]+[/] {escape(line)}")
    for name in intent.full_restarts():
        console.err.print(
            f"[yellow]warning:[/] the switch to TLS stops all instances of {name} at once, for "
            "about a minute. Its clients wait; no data is lost, and VMs keep running."
        )


def result(
    context: Context,
    asked: tuple[str, ...],
    intent: Intent,
    outcome: Outcome,
    operation: str | None,
    seconds: float,
) -> dict[str, Any]:
    """Return the JSON document of a finished deployment."""
    return {
        "schema": SCHEMA,
        "cluster": context.cluster,
        "wished": list(asked),
        "operation": operation,
        "changes": list(intent.lines()),
        "skipped_hosts": sorted(intent.silent),
        "services": [
            {
                "name": name,
                "instances": [
                    {"node": instance.node, "address": f"{instance.address}:{instance.port}"}
                    for instance in instances
                ],
            }
            for name, instances in outcome.instances.items()
        ],
        "answers": {
            name: {"url": reply.url, "https_url": reply.https_url, "text": reply.text}
            for name, reply in outcome.replies.items()
        },
        "seconds": seconds,
    }


def draw(view: dict[str, Any]) -> None:
    """Print a `result` as text."""
    from rich.markup import escape

    for service in view["services"]:
        places = ", ".join(f"{i['node']} ({i['address']})" for i in service["instances"])
        console.out.print(f"{service['name']:10} [green]healthy[/] on {places}")
    for answer in view["answers"].values():
        text = "".join(c for c in " ".join(answer["text"].split()) if c.isprintable())
        url = answer["https_url"] or answer["url"]
        console.out.print(f"{url}\n  {escape(text[:SHOWN])}".rstrip())
    one = len(view["wished"]) == 1
    done = f"{'is' if one else 'are'} deployed"
    if not view["changes"]:
        done = f"{'was' if one else 'were'} already deployed; nothing to do"
    console.out.print(f"[bold]{', '.join(view['wished'])}[/] {done} ({view['seconds']:g} s).")
