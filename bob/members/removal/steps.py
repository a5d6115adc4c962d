"""The steps of `remove-node` that apply to any node: mark, drain, wipe and purge."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from bob.clients.openstack import NETWORK, Client
from bob.errors import BobError, Temporary
from bob.members.maintenance.steps import Drain, node_of
from bob.members.maintenance.vms import ANSWER_SECONDS, login_of
from bob.members.removal.judge import VIRTUAL_MACHINES
from bob.members.removal.traces import forget, traces
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.operations.tasks import TaskState
from bob.state.view import LEAVING, MAINTENANCE, MEMBER, ClusterView
from bob.waiting import Deadline, wait_for
from computeha.evacuation.facts import Call, Verb
from computeha.evacuation.nova import NovaApi

WIPE, VMS = "wipe", "vms"  # kinds of tasks
LOOK_SECONDS = 0.5


class MarkLeaving(Step[OperationContext]):
    """Mark the node as leaving, which excludes it from new work."""

    name = "leaving"
    title = "Record the node as leaving"

    def probe(self, context: OperationContext) -> Probe:
        spec = context.records.nodes().get(context.target)
        return DONE if spec is None or spec.state == LEAVING else needed(f"it is {spec.state}")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        spec = context.records.nodes()[context.target]
        if spec.state != LEAVING:
            context.records.change_node(context.target, state=LEAVING, before=spec.state)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        if before := _before(context):
            context.records.change_node(context.target, state=before, before="")


class Vacate(Drain):
    """Drain the node, unless it is down: the replacement instances would wait for it (measured).

    Nomad reschedules a dead node's instances once it misses the heartbeats, and the later purge
    releases any that are still waiting.
    """

    title = "Drain the node, if it is alive"

    def probe(self, context: OperationContext) -> Probe:
        found = [node for node in context.nomad.state.nodes() if node.name == context.target]
        if not any(node.ready or node.draining for node in found):
            return DONE
        return super().probe(context)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        if any(node.name == context.target for node in context.nomad.state.nodes()):
            in_service = _before(context) != MAINTENANCE
            context.nomad.nodes.end_drain(node_of(context).id, eligible=in_service)


class SeeNoVms(Step[OperationContext]):
    """Check on the host itself that it runs no VMs; without compute HA, Bob has no other source."""

    name = "vms"
    title = "Check that it runs no VMs"

    def probe(self, context: OperationContext) -> Probe:
        if may_end(context) or not alive_on(context.view(), context.target):
            return DONE
        asked = context.tasks.of_step(self.name).get(context.target)
        return DONE if asked and asked.state is TaskState.DONE else needed("it may run some")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        context.tasks.run(context.target, self.name, VMS, deadline)


class Wipe(Step[OperationContext]):
    """Have the node's agent leave Consul gracefully, then stop and delete everything.

    The agent reports completion before it starts, because nothing is left to report afterwards. A
    dead host is left as it is.
    """

    name = "wipe"
    title = "Leave every network and wipe the host"
    timeout = 180.0
    final = True

    def probe(self, context: OperationContext) -> Probe:
        networks = alive_on(context.view(), context.target)
        return needed(f"it is alive on {', '.join(networks)}") if networks else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        users = [context.records.cluster().ssh.user]  # accounts that may hold the robot's key
        # The failure count makes a retry a new task, since the agent reports "done" in advance.
        args = {
            "users": users,
            "end_vms": may_end(context),
            "failures": context.operation.failures,
        }
        context.tasks.run(context.target, self.name, WIPE, deadline, args)
        context.say(f"waiting until {context.target} has left every network")
        wait_for(
            lambda: not alive_on(context.view(), context.target),
            what=f"{context.target} out of every network",
            deadline=deadline,
            interval=LOOK_SECONDS,
            cure=f"Look at journalctl -u bob-agent -u bob-wipe on {context.target}, or power it "
            "off; then: bob op retry",
        )


class LeaveCloud(Step[OperationContext]):
    """Remove the host from Nova and Neutron.

    Otherwise they would list it and its routers indefinitely, and a new host of the same name would
    inherit its disabled state.

    An unreachable cloud does not block the removal. Neither do VMs lost with the host: Nova keeps
    the compute service until they are deleted.
    """

    name = "cloud"
    title = "Remove the host from OpenStack, if it ran VMs"
    final = True

    def probe(self, context: OperationContext) -> Probe:
        try:
            found = _in_cloud(context)
        except BobError as error:
            context.say(f"OpenStack is unreachable and may still list {context.target}: {error}")
            return DONE
        return needed(f"it still lists {', '.join(found)}") if found else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        for remove in _in_cloud(context).values():
            remove()


def _in_cloud(context: OperationContext) -> dict[str, Callable[[], object]]:
    """Map each Nova service and Neutron agent of the node to a function that deletes it."""
    login = login_of(context)
    if login is None:
        return {}
    nova = NovaApi(login, timeout=ANSWER_SECONDS)
    facts = nova.look(context.target)
    if facts.service is None:
        return {}
    api = Client(login, timeout=ANSWER_SECONDS)
    agents = api.listed(NETWORK, "/agents", "agents", host=facts.service.host)
    found: dict[str, Callable[[], object]] = {
        agent["binary"]: partial(api.delete, NETWORK, f"/agents/{agent['id']}") for agent in agents
    }
    if not facts.vms:
        found["nova-compute"] = partial(nova.do, Call(Verb.FORGET, facts.service.id))
    return found


class Forget(Step[OperationContext]):
    """Purge the node from all cluster state except the operation history.

    A dead host keeps its keys. If it is powered on, its Consul agents can rejoin gossip but cannot
    register anything. The leader's `strangers` duty purges them again, keeps them out of every
    quorum and warns the operator.
    """

    name = "forget"
    title = "Purge the node from gossip, catalog, Nomad, quorums, tokens, keys and inventory"
    final = True

    def probe(self, context: OperationContext) -> Probe:
        found = traces(context, context.target)
        return needed(f"it is still {'; '.join(found)}") if found else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:

        def gone() -> bool:
            try:
                forget(context, context.target)
                return not traces(context, context.target)
            except Temporary as error:  # removing a server may trigger a leader change
                context.say(str(error))
                return False

        wait_for(
            gone,
            what=f"{context.target} purged everywhere",
            deadline=deadline,
            interval=LOOK_SECONDS,
        )


def _before(context: OperationContext) -> str:
    """Return the node's state before it was marked as leaving, or "" if it is not leaving."""
    spec = context.records.nodes().get(context.target)
    return spec.before or MEMBER if spec and spec.state == LEAVING else ""


def may_end(context: OperationContext) -> bool:
    """Return whether the operator has accepted that the node's VMs are killed."""
    return VIRTUAL_MACHINES in context.operation.accepted


def alive_on(view: ClusterView, node: str) -> list[str]:
    """Return the networks on which gossip reports the node as alive."""
    return [net.value for net in view.cluster.network_names() if view.alive(node, net)]
