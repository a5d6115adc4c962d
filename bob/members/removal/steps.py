"""The steps of `remove-node` that are not about servers: tell, empty, wipe, forget."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from http import HTTPStatus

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
from computeha.evacuation.session import Entrance, Login

WIPE, VMS = "wipe", "vms"  # kinds of tasks
AGENTS = "/v2.0/agents"
GONE = (HTTPStatus.NOT_FOUND,)
LOOK_SECONDS = 0.5


class MarkLeaving(Step[OperationContext]):
    """From here on it is chosen for nothing new."""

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
    """A host that is down is never drained: the replacements would wait for it (measured).

    Nomad has them started elsewhere once it misses the node, and the purge that follows later ends
    whatever still waits.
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
    """The host itself is asked: without compute HA nobody else knows of them."""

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
    """Its own agent does it: Consul's agents say goodbye, everything stops and is deleted.

    The agent reports before it begins, since nothing that could report is left in the end. A host
    that is dead is left as it is.
    """

    name = "wipe"
    title = "Leave every network and wipe the host"
    timeout = 180.0
    final = True

    def probe(self, context: OperationContext) -> Probe:
        networks = alive_on(context.view(), context.target)
        return needed(f"it is alive on {', '.join(networks)}") if networks else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        users = [context.records.cluster().ssh.user]  # who may hold the key of the robot
        # After a failure it is another task: the agent says "done" before it begins.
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
    """Nova and Neutron would list the host for ever, with the routers that it had, and a new one of
    its name would be closed as this one was.

    A cloud that does not answer holds no removal up, nor do virtual machines that went with the
    host: Nova keeps their place until somebody removes them.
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
    """What Nova and Neutron list of the node, and how each is removed."""
    login = login_of(context)
    if login is None:
        return {}
    nova = NovaApi(login, timeout=ANSWER_SECONDS)
    facts = nova.look(context.target)
    if facts.service is None:
        return {}
    neutron = Entrance(Login(**login), ANSWER_SECONDS, kind="network")
    agents = neutron.ask("GET", AGENTS, params={"host": facts.service.host}).json()["agents"]
    found: dict[str, Callable[[], object]] = {
        agent["binary"]: partial(neutron.ask, "DELETE", f"{AGENTS}/{agent['id']}", accept=GONE)
        for agent in agents
    }
    if not facts.vms:
        found["nova-compute"] = partial(nova.do, Call(Verb.FORGET, facts.service.id))
    return found


class Forget(Step[OperationContext]):
    """Nothing that knows the cluster knows the node afterwards; only the history names it.

    A host that was dead has kept its keys. When it is powered on, its Consul agents are let into
    the gossip again, without the right to register anything: the duty `strangers` of the leader
    takes them off the lists again and keeps them out of every quorum, and says so.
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
            except Temporary as error:  # a leader moves when one of the servers goes
                context.say(str(error))
                return False

        wait_for(
            gone,
            what=f"{context.target} purged everywhere",
            deadline=deadline,
            interval=LOOK_SECONDS,
        )


def _before(context: OperationContext) -> str:
    """The state that the node had before it was marked as leaving; "" when it is not."""
    spec = context.records.nodes().get(context.target)
    return spec.before or MEMBER if spec and spec.state == LEAVING else ""


def may_end(context: OperationContext) -> bool:
    """An operator has accepted that virtual machines end with the node."""
    return VIRTUAL_MACHINES in context.operation.accepted


def alive_on(view: ClusterView, node: str) -> list[str]:
    """The networks on which the gossip knows the node as alive."""
    return [net.value for net in view.cluster.network_names() if view.alive(node, net)]
