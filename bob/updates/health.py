"""Whether the cluster has all its redundancy, so that the next host may go down."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from bob.clients.openstack import COMPUTE
from bob.database import state as database
from bob.errors import BobError, DeadlinePassed
from bob.operations.once import INTERRUPTIONS
from bob.operations.step import OperationContext
from bob.projects.api import Api
from bob.services.places import short
from bob.state.view import IN_SERVICE, MEMBER, ClusterView
from bob.storage import record as storage
from bob.waiting import Deadline, sleep

STABLE_LOOKS, LOOK_SECONDS = 3, 3.0
RESHAPING = ("cluster", "servers", "node/", "power")


def of_cluster(view: ClusterView) -> Iterator[str]:
    """Yield the faults of Consul, Nomad, compute HA and the services, including RabbitMQ. Pure."""
    members = [name for name, spec in view.specs.items() if spec.state == MEMBER]
    yield from (f"{name} is down" for name in members if not view.whole(name))
    for raft, quorum in view.quorums.items():
        yield from (f"{n} is not healthy in {raft}" for n in view.servers if not quorum.healthy(n))
    for name, host in view.compute.items():
        if name in members and host.stage != IN_SERVICE:
            yield f"{name} is {host.stage} in compute HA"
    for name in view.services:
        if name not in view.jobs or view.jobs[name].stopped:
            yield f"{name} is stopped"
    yield from short(view, view.services)
    for check in view.failing:
        if check.service_name in view.services and check.node in members:
            yield f"{check.service_name} is not healthy on {check.node}"
    yield from (f"an operation holds {each}" for each in view.held if each.startswith(RESHAPING))


def of_ceph(status: Mapping[str, Any]) -> Iterator[str]:
    """Yield the Ceph faults that reduce redundancy; scrubbing and rebalancing do not. Pure."""
    for name in {"MON_DOWN", "OSD_DOWN", "MGR_DOWN"} & status["health"]["checks"].keys():
        yield f"Ceph reports {name}"
    for each in status["pgmap"]["pgs_by_state"]:
        states = set(each["state_name"].split("+"))
        if "active" not in states or states & {"degraded", "undersized", "stale"}:
            yield f"{each['count']} placement groups are {each['state_name']}"


def _faults(context: OperationContext) -> Iterator[str]:
    yield from of_cluster(view := context.view())
    if database.SERVICE in view.services:
        yield from (f"Galera: {each}" for each in database.look(context.consul).complaints())
    if found := storage.working(context.consul):
        yield from of_ceph(found[1].get("status"))
    if "compute" in view.services:
        for each in Api(context).listed(COMPUTE, "/os-services", "services", binary="nova-compute"):
            if each["host"] in view.specs and (each["status"], each["state"]) == (
                "enabled",
                "down",
            ):
                yield f"nova-compute is down on {each['host']}"


def await_health(context: OperationContext, deadline: Deadline) -> None:
    """Wait until the cluster is healthy for `STABLE_LOOKS` consecutive polls.

    A fault that was not seen before counts as progress and renews the deadline.
    """
    seen, good = set[str](), 0
    while True:
        try:
            fault = next(_faults(context), "")
        except INTERRUPTIONS:
            raise
        except BobError as error:
            fault = str(error)
        else:
            if fault not in seen:
                seen.add(fault)
                deadline.renew()
        if (good := 0 if fault else good + 1) == STABLE_LOOKS:
            return
        if fault and deadline.passed():
            raise DeadlinePassed(f"the cluster is not healthy: {fault}", cure="See: bob doctor")
        if fault:
            context.say(f"waiting: {fault}")
        sleep(LOOK_SECONDS, context.clock)
