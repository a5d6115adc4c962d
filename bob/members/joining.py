"""Adding a bare host to an existing cluster: the request, admission rules and host preparation.

The rules are pure functions of the inventory and a cluster view. The workstation first checks the
host, installs packages and authorizes the robot's SSH key. The steps of `add-node` then reach the
host through a `Site`.
"""

from __future__ import annotations

import weakref
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from pydantic import BaseModel, ConfigDict, ValidationError

from bob import logs
from bob.clients.ssh import Fleet, Host, Login
from bob.errors import BobError, PreflightRefused, UsageError
from bob.operations.record import Request, StepState
from bob.operations.step import OperationContext
from bob.provision import agents, host_report
from bob.provision.host import fitness, ports, setup
from bob.provision.host.packages import install
from bob.provision.host.port_findings import Endpoint
from bob.provision.host_report import HostReport, gather
from bob.provision.install import Binary
from bob.provision.secrets import Secrets
from bob.services.catalogue import build_image, own_catalogue
from bob.services.deploy import intent
from bob.state.operator_context import claim_of as claim_of
from bob.state.view import JOINING, LEAVING, SERVER, ClusterView
from inventory import Cluster, NetworkName, Node, Ssh
from inventory.facts import BmcFact, Facts, NodeFact
from inventory.model import SINGLE_SERVER
from inventory.rules import (
    Finding,
    addresses_are_unique,
    addresses_lie_in_their_network,
    check,
    free_addresses_are_free,
    nodes_are_on_every_network,
)
from inventory.values import Port

RULES = (
    nodes_are_on_every_network,
    addresses_lie_in_their_network,
    addresses_are_unique,
    free_addresses_are_free,
)
PASSWORD = {"bmc": {"password"}}  # excluded from operation records, which operators can read
FAREWELL = "farewell"  # the step that removes the robot's SSH key from the host


def refuse(view: ClusterView, wanted: Wanted) -> None:
    """Raise `UsageError` or `PreflightRefused` when the node cannot be added."""
    refuse_invalid(view.cluster, wanted.node)
    refuse_member(view, wanted.node, again=wanted.again)


def refuse_invalid(cluster: Cluster, node: Node) -> None:
    """Raise `UsageError` with every rule of the inventory that the node would break."""
    broken = list(_broken(cluster, node))
    if broken:
        lines = "\n  ".join(broken)
        raise UsageError(
            f"{node.name} conflicts with the cluster {cluster.name}:\n  {lines}",
            cure="Correct the node's description; `bob status` shows the others.",
        )


def member_reason(view: ClusterView, node: Node) -> str:
    """Return a message if the node is already a healthy member, or "" otherwise."""
    spec = view.specs.get(node.name)
    if spec is None or spec.state == JOINING or not view.whole(node.name):
        return ""
    return f"{node.name} is already a member" if _as_known(view, node) else ""


def refuse_member(view: ClusterView, node: Node, *, again: bool) -> None:
    """Refuse to add an existing member, unless its host was reinstalled (`again`)."""
    name, spec = node.name, view.specs.get(node.name)
    if spec is None or spec.state == JOINING:
        return
    if spec.state == LEAVING:
        raise PreflightRefused(
            f"{name} is being removed", cure="Wait for it (bob op ls), then try again."
        )
    if not _as_known(view, node):
        raise UsageError(
            f"{name} is a member with other addresses",
            cure=f"Give the node another name, or remove the old one: bob remove-node {name}",
        )
    if view.alive(name):
        raise PreflightRefused(
            f"{name} is already a member; it is alive but not healthy",
            cure=f"See bob status. To set it up again: bob remove-node {name}, then add it.",
        )
    if spec.role == SERVER:
        raise PreflightRefused(
            f"{name} is still recorded as a server, so it cannot be set up again yet",
            cure=f"Wait until the robot has replaced it (bob status), or remove it first: bob "
            f"remove-node {name}",
        )
    if not again:
        raise PreflightRefused(
            f"{name} is a member that is down; its host was not reinstalled",
            cure=f"See journalctl -u 'consul-*' on {name}. To set it up again: bob remove-node "
            f"{name}, then add it.",
        )


def _as_known(view: ClusterView, node: Node) -> bool:
    return any(
        known.name == node.name and known.addresses == node.addresses
        for known in view.cluster.nodes
    )


def _broken(cluster: Cluster, node: Node) -> Iterator[str]:
    others = cluster.without(node.name).nodes
    place = ("nodes", len(others))
    facts = Facts(
        declared=frozenset(network.value for network in cluster.network_names()),
        ranges={name: network.cidr for name, network in cluster.networks.items()},
        nodes=tuple(_fact(position, each) for position, each in enumerate((*others, node))),
        servers=cluster.servers,
        five_servers_from=cluster.five_servers_from,
        single_server=cluster.single_server == SINGLE_SERVER,
        files=(),
        free=cluster.free_addresses,
    )
    for finding in check(facts, RULES):
        if finding.place[:2] == place:
            yield finding.message + _whose(finding, (*others, node))


def _whose(finding: Finding, nodes: tuple[Node, ...]) -> str:
    if finding.first is None or len(finding.first) < 2 or not isinstance(finding.first[1], int):
        return ""
    what = "the BMC of " if "bmc" in finding.first else ""
    return f": by {what}{nodes[finding.first[1]].name}"


def _fact(position: int, node: Node) -> NodeFact:
    place = ("nodes", position)
    own = node.bmc
    bmc = BmcFact((*place, "bmc"), own.address, (), own.port, own.system or "") if own else None
    return NodeFact(
        place=place,
        name=node.name,
        zone=node.zone,
        has_zone=True,
        named=frozenset(network.value for network in node.addresses),
        addresses=dict(node.addresses),
        bmc=bmc,
    )


class Reach(BaseModel):
    """The leader's SSH settings for the host. See `bob.clients.ssh.Login` for `host_key`."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    address: str
    port: Port = 22
    user: str = "root"
    host_key: str


class Wanted(BaseModel):
    """The parameters of an `add-node` request.

    `claim` is the content of the claim file on the cluster's hosts. `again` means that the node was
    a member and its host has been reinstalled.
    """

    model_config = ConfigDict(frozen=True, extra="forbid")

    node: Node
    ssh: Reach
    claim: str
    again: bool = False

    @classmethod
    def of(cls, request: Request) -> Wanted:
        """Parse and validate a request's parameters. Raises `UsageError`."""
        try:
            wanted = cls.model_validate(dict(request.params))
        except ValidationError as error:
            raise UsageError(
                f"{request.kind} {request.target}: {describe(error)}",
                cure="Use bob add-node, which reads the rest from the host.",
            ) from None
        if wanted.node.name != request.target:
            raise UsageError(f"the node is named {wanted.node.name}, not {request.target}")
        return wanted

    def params(self) -> dict[str, Any]:
        """Serialize as request parameters, without the BMC password."""
        return self.model_dump(mode="json", exclude={"node": PASSWORD})


def describe(error: ValidationError) -> str:
    """Format a validation error as one line for the operator."""
    return "; ".join(
        f"{'.'.join(map(str, one['loc']))}: {one['msg'].removeprefix('Value error, ')}"
        for one in error.errors()
    )


def with_node(cluster: Cluster, node: Node) -> Cluster:
    """Return the inventory with `node` added, replacing any node of the same name."""
    if all(known.name != node.name for known in cluster.nodes):
        return cluster.model_copy(update={"nodes": (*cluster.nodes, node)})
    nodes = tuple(node if known.name == node.name else known for known in cluster.nodes)
    return cluster.model_copy(update={"nodes": nodes})


class Site:
    """The host being added. The steps share its SSH connection, which closes with the run."""

    def __init__(self, wanted: Wanted) -> None:
        self.wanted = wanted
        self._host: Host | None = None
        self._report: HostReport | None = None
        self._binaries: tuple[Binary, ...] = ()

    @property
    def name(self) -> str:
        return self.wanted.node.name

    def host(self, context: OperationContext) -> Host:
        """Return the connection, using the cluster's SSH key and the host key the operator saw."""
        if self._host is None:
            ssh = self.wanted.ssh
            self._host = Host(
                Login(
                    name=self.name,
                    address=ssh.address,
                    user=ssh.user,
                    port=ssh.port,
                    identity=context.records.secrets().ssh_key.get_secret_value(),
                    host_key=ssh.host_key,
                )
            )
            weakref.finalize(self, self._host.close)
        return self._host

    def close(self) -> None:
        """Close the connection; the next use opens a new one."""
        if self._host is not None:
            self._host.close()

    @property
    def looked_at(self) -> bool:
        """Whether a host report was gathered in this run."""
        return self._report is not None

    def look(self, context: OperationContext) -> HostReport:
        """Gather and cache a fresh host report."""
        self._report = gather(self.host(context))
        return self._report

    def report(self, context: OperationContext) -> HostReport:
        """Return this run's host report, gathering it on first use."""
        return self._report or self.look(context)

    def own_units(self, context: OperationContext) -> tuple[str, ...]:
        """Return the units of Bob's own daemons on the node, which joins as a client."""
        return agents.own_units(context.records.cluster(), self.wanted.node, server=False)

    def binaries(self, context: OperationContext) -> tuple[Binary, ...]:
        """Return the binaries to install besides Bob itself."""
        self._binaries = self._binaries or context.programs()
        return self._binaries

    @staticmethod
    def left(context: OperationContext) -> bool:
        """Return whether the SSH key's removal has begun, so all steps that need it are done."""
        return context.operation.step(FAREWELL).state is not StepState.PENDING

    def try_to(self, context: OperationContext, script: str, timeout: float) -> str:
        """Run a script on the host and return its output, or the error message on failure."""
        try:
            return self.host(context).run(script, timeout=timeout).stdout.strip()
        except BobError as error:
            context.say(str(error))
            return str(error)


@dataclass(frozen=True)
class HostSurvey:
    """A host's report and SSH host key."""

    report: host_report.HostReport
    host_key: str


def look(
    fleet: Fleet,
    view: ClusterView,
    nodes: Sequence[Node],
    ssh: Ssh,
    claim: str,
    bundle: Path | None = None,
) -> tuple[dict[str, HostSurvey], tuple[str, ...]]:
    """Run the preflight checks on the new hosts. Return their surveys by name, and warnings.

    Raises `PreflightRefused` with the failures of all hosts.
    """
    seen, errors = fleet.attempt(lambda host: HostSurvey(host_report.gather(host), host.host_key()))
    findings = [fitness.unreachable(name, error) for name, error in errors.items()]
    reports, stuck, _ = fitness.judge_packages(
        fleet, {name: one.report for name, one in seen.items()}, claim, bundle
    )
    seen = {name: replace(one, report=reports[name]) for name, one in seen.items()}
    findings += stuck
    reached = tuple(node for node in nodes if node.name in seen)
    joining = view.cluster.model_copy(update={"nodes": reached, "ssh": ssh})
    findings += fitness.judge(
        joining,
        reports,
        claim,
        {node.name: agents.listeners(view.cluster, node, server=False) for node in reached},
    )
    fitness.refuse_unfit(findings)
    findings += ports.try_ports(fleet, joining, reports, (), server_endpoints(view))
    fitness.refuse_unfit(findings)
    return seen, tuple(str(finding) for finding in findings)


def server_endpoints(view: ClusterView) -> list[Endpoint]:
    """Return the server endpoints that a new node must reach, on networks where they are alive."""
    return [
        endpoint
        for name in view.servers
        for endpoint in ports.endpoints(view.cluster, view.cluster.node(name), server=True)
        if view.alive(name, NetworkName(endpoint.network))
    ]


def wanted(view: ClusterView, node: Node, host: Host, seen: HostSurvey, claim: str) -> Wanted:
    """Build the `add-node` parameters for a surveyed host."""
    spec = view.specs.get(node.name)
    at = host.login
    return Wanted(
        node=node,
        ssh=Reach(address=at.address, port=at.port, user=at.user, host_key=seen.host_key),
        claim=claim,
        again=spec is not None and spec.state != JOINING and not seen.report.claim,
    )


@contextmanager
def let_in(host: Host, cluster: Cluster, secrets: Secrets) -> Iterator[None]:
    """Authorize the robot's SSH key on the host, and remove it again if the block fails."""
    try:
        setup.allow_login(host, cluster, secrets)
        yield
    except BaseException:
        try:
            setup.forbid_login(host, cluster.name)
        except BobError as error:
            logs.get().warning("key not removed", node=host.name, error=str(error))
        raise


def install_packages(
    fleet: Fleet,
    seen: Mapping[str, HostSurvey],
    services: Mapping[str, object],
    stored: Mapping[str, str],
    say: Callable[[str], None],
) -> dict[str, intent.Lack]:
    """Install the base packages, plus the packages and images of the deployed services.

    Returns the service packages and images that each host lacked. Runs before the hosts join,
    because Nomad may place an instance as soon as it sees a node. `stored` holds the definitions of
    operator-added services, whose images arrive with the next deployment.
    """
    lacking = {name: one.report.lacks for name, one in seen.items() if one.report.lacks}
    for name, names in lacking.items():
        say(f"{name}: install {' '.join(names)}")
    fleet.each(lambda host: install(host, lacking[host.name], say), lacking)
    own = own_catalogue()
    catalogue = own.extended(stored)
    deployed = [catalogue.service(name) for name in services if name in catalogue.names()]
    packages = tuple(dict.fromkeys(p for service in deployed for p in service.packages))
    images = [
        build_image(s.image, own.files(s.name, "image"))
        for s in deployed
        if s.image and s.name in own.names()
    ]
    if not packages and not images:
        return {}
    lacks = fleet.each(lambda host: intent.look(host, packages, images))
    needy = {name: lack for name, lack in lacks.items() if lack}
    fleet.each(lambda host: intent.prepare(host, needy[host.name], say), needy)
    return needy
