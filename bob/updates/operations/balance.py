"""Plans and runs live migrations that balance the load across hosts.

With the `plan` parameter it only records the plan. With `moves` it runs the given migrations.
With `load` it plans by measured CPU usage instead of allocations.
"""

from __future__ import annotations

import json
from http import HTTPStatus

from bob.clients.openstack import COMPUTE, Json
from bob.errors import Permanent, UsageError
from bob.keys import BALANCE_KEY
from bob.members.maintenance.vms import MOVING_SECONDS
from bob.monitoring import database
from bob.monitoring import settings as monitoring
from bob.operations.kind import Kind
from bob.operations.once import Once, note, recall
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.projects.api import Api
from bob.state.view import ClusterView
from bob.updates import by_load, placement, sensing, settings
from bob.updates.placement import Move
from bob.updates.settings import Settings
from bob.waiting import Deadline, wait_for
from computeha.evacuation.nova import host_name


class Plan(Once):
    """Records the planned migrations, with each host's utilisation before and after."""

    name = "plan"
    title = "Plan the live migrations"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        if not context.request.params:
            Settings.change(context.records, settings.NAME, lambda _: {"unbalanced": False})
        layout = sensing.layout(context)
        if context.request.params.get("load"):
            before, planned, after = _by_load(context, layout)
        else:
            before = {host: layout.fill(host) for host in layout.free}
            planned = placement.balance(layout)
            after = {host: layout.fill(host) for host in layout.free}
        moves = [each._asdict() for each in planned]
        hosts = [{"host": h, "before": before[h], "after": after[h]} for h in sorted(before)]
        plan = {"hosts": hosts, "moves": moves, "stranded": layout.stranded()}
        note(context, "moves", moves)
        context.records.put(BALANCE_KEY, json.dumps(plan))


def _by_load(
    context: OperationContext, layout: placement.Layout
) -> tuple[dict[str, float], list[Move], dict[str, float]]:
    """Return the hosts' CPU usage, the migrations, and the usage expected afterwards."""
    metrics = database.on_node(monitoring.load(context.consul, context.nomad))
    hosts = {h: each for h, each in sensing.usage(metrics, "host").items() if h in layout.free}
    if not (before := {host: each.low for host, each in hosts.items()}):
        raise Permanent("no host has metrics for the last 15 minutes")
    vms, resting = sensing.usage(metrics, "vm"), sensing.resting(Api(context))
    moves = by_load.balance(layout, hosts, vms, resting)
    return before, moves, {host: each.low for host, each in hosts.items()}


class Migrate(Once):
    """Runs the migrations, skipping VMs that have stopped or moved since planning."""

    name = "migrate"
    title = "Live-migrate the VMs, one at a time"
    timeout = MOVING_SECONDS

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        api = Api(context)
        for each in context.request.params.get("moves") or recall(context, "moves"):
            move = Move(**each)
            if any(host.waits for host in context.view().compute.values()):
                raise Permanent("a host has failed, and its evacuation comes first")
            if _is_at_source(api, move, deadline.again()):
                context.say(f"{move.name}: {move.source} to {move.destination}")
                body = {"os-migrateLive": {"host": move.destination, "block_migration": "auto"}}
                api.ask(COMPUTE, "POST", f"/servers/{move.id}/action", body)
                if _is_at_source(api, move, deadline.again()):
                    raise Permanent(
                        f"{move.name} stays on {move.source}: openstack server event list {move.id}"
                    )


def _is_at_source(api: Api, move: Move, deadline: Deadline) -> bool:
    def idle() -> list[Json]:
        found = api.ask(COMPUTE, "GET", f"/servers/{move.id}", accept=(HTTPStatus.NOT_FOUND,))
        server = found.get("server", {})
        return [] if server.get("OS-EXT-STS:task_state") else [server]

    (server,) = wait_for(idle, what=f"the end of {move.name}'s task", deadline=deadline, interval=1)
    runs = server.get("status") in ("ACTIVE", "PAUSED")
    return runs and host_name(server["OS-EXT-SRV-ATTR:host"]) == move.source


class Balance(Kind):
    """Balances the VMs across hosts. The target is the cluster."""

    name = "balance"
    rolls_back = True

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (settings.SCOPE,)

    def check(self, request: Request, view: ClusterView) -> None:
        if "compute" not in view.services:
            raise UsageError("this cluster has no cloud", cure="Deploy one: bob deploy cloud")
        if request.params.get("load") and "monitoring" not in view.services:
            raise UsageError("the load is not measured", cure="Run: bob deploy monitoring")

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        if "moves" in request.params:
            return (Migrate(),)
        return (Plan(),) if "plan" in request.params else (Plan(), Migrate())


KIND = Balance()
