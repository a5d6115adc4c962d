"""Activate a staged program on every node: servers one at a time, then clients in batches."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, ClassVar

from bob.clients.api import Quorum
from bob.members.servers.configure import grant, unheard
from bob.members.servers.rolling import NODE_SECONDS, Rolling
from bob.members.servers.settle import Refresh
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.provision.agents import BOB_UNIT, HA_UNIT, HEALTH_UNIT, NOMAD_UNIT, consul_agents
from bob.state.view import ClusterView
from bob.waiting import Deadline
from inventory import Cluster, NetworkName

TASK = "activate"
CONSUL, NOMAD, CONSUL_TEMPLATE = "consul", "nomad", "consul-template"


class Activate(Rolling):
    """Activate one program, stopping at the first node that does not come back healthy.

    `proof` names a second task per node, which only the new version can complete.
    """

    attempts = 3
    cure = "No further node is touched. Look at bob status; then: bob op retry."
    program: ClassVar[str]
    proof: ClassVar[str] = ""

    @property
    def task(self) -> str:
        return self.proof or self.name

    def nodes(self, context: OperationContext, view: ClusterView) -> list[str]:
        """Return the live nodes on which the programs were staged."""
        params = context.operation.params
        return [name for name in super().nodes(context, view) if has_programs(params, name)]

    def leader(self, view: ClusterView) -> str:
        return _quorum(view, self.program).leader

    def bring(
        self, context: OperationContext, view: ClusterView, names: Sequence[str], deadline: Deadline
    ) -> None:
        context.say(f"{self.program} on {', '.join(names)}")
        units = units_of(context.records.cluster(), self.program)
        self._have_all_do(context, names, self.name, {"restart": units})
        if self.proof:
            self._have_all_do(context, names, self.proof, {"look": True})

    def _have_all_do(
        self, context: OperationContext, names: Sequence[str], task: str, args: Mapping[str, Any]
    ) -> None:
        params, failures = context.operation.params, context.operation.failures
        view = context.view()
        for name in names:
            programs = {self.program: places_of(params, name)[self.program]}
            # The failure count makes a retry a new task, which redoes what the node rolled back.
            document = {"programs": programs, "failures": failures, **args}
            document["unheard"] = unheard(view, name)
            context.tasks.start(name, task, TASK, document)
        for name in names:
            context.tasks.wait(name, task, Deadline(NODE_SECONDS, context.clock))


class ActivateConsul(Activate):
    """Upgrade Consul. Runs first, because the other programs depend on it."""

    name, program = "upgrade-consul", CONSUL
    title = "Upgrade Consul on every node"


class ActivateNomad(Activate):
    """Upgrade Nomad. Its tasks keep running while the agent restarts."""

    name, program = "upgrade-nomad", NOMAD
    title = "Upgrade Nomad on every node"


class ActivateConsulTemplate(Activate):
    """Upgrade consul-template, which has no daemon to restart."""

    name, program = "upgrade-consul-template", CONSUL_TEMPLATE
    title = "Upgrade consul-template on every node"


class ActivateBob(Activate):
    """Upgrade Bob last. The leader restarts too, and the next leader resumes from the record."""

    name, program, proof = "upgrade-bob", BOB_UNIT, "see-bob"
    title = "Upgrade bob-agent and healthcheck on every node"


ACTIVATE = (ActivateConsul(), ActivateNomad(), ActivateConsulTemplate(), ActivateBob())


class WriteFiles(Refresh):
    """Regenerate every node's files, now that the leader runs the new version of Bob.

    Running agents read them at their next start, or when bob-agent requires it.
    """

    title = "Write the new version's configuration to every node"

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        """Update the scheduler and ACLs first, as the new versions may need more permissions."""
        context.nomad.operator.prepare_scheduler()
        view = context.view()
        for name in view.specs:
            grant(context, name, view.servers)
        super().apply(context, deadline)


class NoteVersions(Step[OperationContext]):
    """Record the new versions in the cluster's inventory."""

    name = "note"
    title = "Record the running versions"

    def probe(self, context: OperationContext) -> Probe:
        known = context.records.cluster()
        return (
            DONE
            if _with_versions(known, context) == known
            else needed("the recorded versions differ")
        )

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        context.records.change_cluster(lambda known: _with_versions(known, context))


def has_programs(params: Mapping[str, Any], node: str) -> bool:
    """Return whether the programs were staged on a node. Assumed for an older Bob's request."""
    return node in params.get("nodes", (node,))


def places_of(params: Mapping[str, Any], node: str) -> Mapping[str, str]:
    """Return the staged path of each program on a node."""
    places: Mapping[str, str] = params["programs"] | params.get("others", {}).get(node, {})
    return places


def units_of(cluster: Cluster, program: str) -> list[str]:
    """Return the units that run a program, or an empty list if it only runs on demand."""
    return {
        CONSUL: [agent.unit for agent in consul_agents(cluster)],
        NOMAD: [NOMAD_UNIT],
        BOB_UNIT: [HEALTH_UNIT, *([HA_UNIT] if cluster.compute_ha else []), BOB_UNIT],
    }.get(program, [])


def _with_versions(known: Cluster, context: OperationContext) -> Cluster:
    wanted: dict[str, Any] = context.request.params.get("versions", {})
    return known.model_copy(update={"versions": known.versions.model_copy(update=wanted)})


def _quorum(view: ClusterView, program: str) -> Quorum:
    return view.nomad if program == NOMAD else view.consul.get(NetworkName.MGMT, Quorum())
