"""`bob ha fence`, `unfence`, `pause` and `resume`.

Requests are written to Consul's KV store, and the compute HA leader carries them out.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

import typer
from rich.markup import escape

from bob import console
from bob.commands._cluster import ClusterOption, load_context
from bob.commands._operation import AcceptOption, DetachOption
from bob.commands._watch import TimeoutOption
from bob.console import Format, OutputOption, YesOption

if TYPE_CHECKING:
    from bob.state.operator_context import Context
    from bob.upkeep.compute_ha.state import HaState
    from computeha.leader.situation import Asked

REQUEST_SCHEMA = "bob/ha-wish/1"
PAUSE_SCHEMA = "bob/ha-pause/1"

HostArgument = Annotated[str, typer.Argument(metavar="HOST", help="A compute host.")]


def look_at(cluster: str | None) -> tuple[Context, HaState]:
    """Return a cluster's context and compute HA state. Raises `UsageError` if HA is disabled."""
    from bob.upkeep.compute_ha.state import look

    context = load_context(cluster)
    return context, look(context.consul())


def fence(
    host: HostArgument,
    dead: Annotated[
        bool, typer.Option("--dead", help="You have verified that the host is powered off.")
    ] = False,
    accept: AcceptOption = None,
    cluster: ClusterOption = None,
    yes: YesOption = False,
    detach: DetachOption = False,
    timeout: TimeoutOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Fence a host and evacuate its VMs, until `bob ha unfence`.

    --dead skips the proof that its VMs are dead. If they are not, they run twice and corrupt their
    disks.
    """
    from bob.operations.kind import refuse_guarded
    from bob.upkeep.compute_ha.fencing import fence_done, fence_guards
    from computeha.leader.situation import Asked

    context, state = look_at(cluster)
    if done := fence_done(state.known(host), state):
        _say(context, host, f"{done}; nothing to do", output, changed=False)
        return
    guards = tuple(fence_guards(host, state))
    refuse_guarded(guards, accept or ())
    for guard in guards:
        console.err.print(f"[yellow]accepted {guard.name}:[/] {escape(guard.reason)}")
    count = state.said.get(host, {}).get("vms", "all")
    question = f"Fence {host} and evacuate its VMs ({count})?"
    if dead:
        question = f"Is {host} definitely dead, and should its VMs ({count}) be evacuated?"
    console.confirm(question, yes=yes)
    passed = f" (accepted: {', '.join(guard.name for guard in guards)})" if guards else ""
    request = Asked(fence=True, by=_who() + passed, dead=dead)
    _ask(context, host, request, detach=detach, timeout=timeout)
    _say(context, host, f"{host} is fenced. To return it to service: bob ha unfence {host}", output)


def unfence(
    host: HostArgument,
    cluster: ClusterOption = None,
    yes: YesOption = False,
    detach: DetachOption = False,
    timeout: TimeoutOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Return a fenced host to service, once all its networks are up."""
    from bob.keys import HA_ASKED
    from bob.upkeep.compute_ha.fencing import unfence_done
    from computeha.leader.situation import Asked

    context, state = look_at(cluster)
    done = unfence_done(state.known(host), state)
    if done and host in state.asked:
        context.requests().kv.delete(HA_ASKED + host)
        _say(context, host, f"{done}; the pending request was withdrawn", output)
    elif done:
        _say(context, host, f"{done}; nothing to do", output, changed=False)
    else:
        console.confirm(f"Unfence {host} and let it run VMs again?", yes=yes)
        _ask(context, host, Asked(fence=False, by=_who()), detach=detach, timeout=timeout)
        _say(context, host, f"{host} is back in service", output)


def pause(
    why: Annotated[str, typer.Option(help="The reason, shown in bob ha status.")] = "",
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Suspend fencing and evacuation until `bob ha resume`.

    A host that loses all servers still fences itself.
    """
    import json

    from bob.keys import HA_PAUSE_KEY
    from computeha.leader.store import reason

    context, _ = look_at(cluster)
    made = {"who": _who(), "why": why}
    content = json.dumps(made).encode()
    context.requests().kv.put(HA_PAUSE_KEY, content)
    view = {"schema": PAUSE_SCHEMA, "cluster": context.cluster, "pause": made, "changed": True}
    sentence = f"Compute HA of {context.cluster} is {reason(content)}. To resume: bob ha resume"
    console.emit(view, output, lambda: console.out.print(escape(sentence)))


def resume(cluster: ClusterOption = None, output: OutputOption = Format.TEXT) -> None:
    """Resume fencing and evacuation."""
    from bob.keys import HA_PAUSE_KEY

    context, state = look_at(cluster)
    if state.paused:
        context.requests().kv.delete(HA_PAUSE_KEY)
    view = {
        "schema": PAUSE_SCHEMA,
        "cluster": context.cluster,
        "pause": None,
        "changed": bool(state.paused),
    }
    sentence = f"Compute HA resumed; it was {state.paused}."
    if not state.paused:
        sentence = "Compute HA was not paused; nothing to do."
    console.emit(view, output, lambda: console.out.print(escape(sentence)))


def _ask(
    context: Context, host: str, request: Asked, *, detach: bool, timeout: float | None
) -> None:
    """Record the request and, unless `detach` is set, wait for it to complete."""
    from bob.commands._ha_fencing import follow, unfinished
    from bob.daemon.codec import dump
    from bob.keys import HA_ASKED

    context.requests().kv.put(HA_ASKED + host, dump(request))
    if detach:
        raise unfinished(host)
    follow(context.consul(), host, fence=request.fence, timeout=timeout)


def _say(
    context: Context, host: str, sentence: str, output: Format, *, changed: bool = True
) -> None:
    view = {
        "schema": REQUEST_SCHEMA,
        "cluster": context.cluster,
        "host": host,
        "changed": changed,
        "done": sentence,
    }
    console.emit(view, output, lambda: console.out.print(escape(f"{sentence}.")))


def _who() -> str:
    from bob.operations.record import requester

    return requester()
