"""Reads, evaluates and prints `bob status`, without importing Typer."""

from __future__ import annotations

from typing import TYPE_CHECKING

from bob import console, version
from bob.console import Format
from bob.errors import Degraded
from bob.state.status.view import AgentState, ClusterStatus, NodeStatus, NomadState

if TYPE_CHECKING:
    from rich.console import Console
    from rich.table import Table

    from inventory import NetworkName

GOOD = frozenset({AgentState.ALIVE, NomadState.READY})
NEUTRAL = frozenset({AgentState.UNKNOWN, NomadState.UNKNOWN, NomadState.MAINTENANCE})


def show(cluster: str | None, output: Format) -> None:
    """Print the cluster status. Raises `Degraded` if something needs attention."""
    found = look(cluster)
    console.emit(found.as_json(), output, lambda: render(found, console.out))
    if not found.healthy:
        from bob.clients.http import OUTDATED, RENEW

        ended = any(OUTDATED in complaint for complaint in found.complaints)
        raise Degraded(
            f"cluster {found.cluster} is degraded: {console.first_of(found.complaints)}",
            cure=RENEW if ended else "bob doctor shows the causes and the fixes.",
        )


def look(cluster: str | None) -> ClusterStatus:
    """Return the current cluster status, and refresh the workstation's context."""
    from concurrent.futures import ThreadPoolExecutor

    from bob.state.operator_context import Context
    from bob.state.operator_refresh import refresh
    from bob.state.status.decide import decide
    from bob.state.status.snapshot import sense

    known = Context.load(cluster)
    before = known, known.tokens(), known.trusted()
    with ThreadPoolExecutor(1) as pool:  # in parallel, so a dead cluster costs only one timeout
        refreshed = pool.submit(refresh, known)
        seen = sense(known)
        context = refreshed.result()
    if (context, context.tokens(), context.trusted()) != before:
        seen = sense(context)
    return decide(context, seen, _least)


def _least(service: str, count: int) -> int:
    """Return how many instances must run on a node with their data; 1 for custom services."""
    from importlib import resources

    if not (resources.files("jobs") / service).is_dir():
        return 1  # skip loading the catalogue, which takes longer than everything else
    from bob.services.catalogue import own_catalogue

    return own_catalogue().service(service).least(count)


def render(status: ClusterStatus, screen: Console) -> None:
    """Print the overall health, leaders, nodes, services and problems."""
    from rich.markup import escape

    verdict = "[bold green]healthy[/]" if status.healthy else "[bold red]degraded[/]"
    screen.print(f"[bold]Cluster {escape(status.cluster)}[/]: {verdict}")
    leaders = {f"consul {net.value}": name for net, name in status.consul_leaders.items()}
    leaders["nomad"] = status.nomad_leader
    screen.print(
        "Leaders: "
        + ", ".join(f"{part} {name or '[red]none[/]'}" for part, name in leaders.items())
    )
    screen.print(_robot(status))
    screen.print(_versions(status), markup=False)
    if status.spare:
        screen.print(f"Hosts: {escape(status.spare.sentence)}")
    screen.print(_node_table(status))
    if status.services:
        screen.print(_service_table(status))
    for reason in status.complaints:
        screen.print(f"[red]•[/] {escape(reason)}")


def _versions(status: ClusterStatus) -> str:
    """Describe the nodes' versions of Bob, and the workstation's if it differs."""
    nodes: dict[str, list[str]] = {}
    for node in status.nodes:
        nodes.setdefault(node.version or "unknown", []).append(node.name)
    usual, *others = sorted(nodes, key=lambda each: -len(nodes[each])) or ["unknown"]
    parts = [usual, *(f"{each} on {', '.join(nodes[each])}" for each in others)]
    if usual != version.full():
        parts.append(f"{version.full()} on this workstation")
    return f"Bob: {'; '.join(parts)}"


def _robot(status: ClusterStatus) -> str:
    from rich.markup import escape

    robot = status.robot
    if robot.epoch is None:
        return "Robot: [yellow]unknown[/]"
    lines = f"Robot: {escape(robot.leader or '') or '[red]no leader[/]'}"
    if robot.leader:
        lines += f" (epoch {robot.epoch})"
        doing = (robot.sentence or "").removeprefix(f"leader epoch {robot.epoch}: ")
        lines += f": {escape(doing)}" if doing else ""
    if robot.pause:
        lines += f"\n[yellow]{escape(robot.pause.sentence)}[/]; to resume: bob resume"
    return lines


def _node_table(status: ClusterStatus) -> Table:
    networks = list(status.consul_leaders)
    titles = ("NODE", "ZONE", "ROLE", *(net.value.upper() for net in networks), "VOTER", "NOMAD")
    table = console.table(*titles)
    for node in status.nodes:
        table.add_row(*_cells(node, networks))
    return table


def _cells(node: NodeStatus, networks: list[NetworkName]) -> list[str]:
    return [
        node.name,
        node.zone or "-",
        "server" if node.server else "client",
        *(_coloured(node.networks[network]) for network in networks),
        _votes(node),
        _coloured(node.nomad),
    ]


def _votes(node: NodeStatus) -> str:
    """Format the node's voter status. A server should vote in both Consul and Nomad."""
    if node.consul_voter is None or node.nomad_voter is None:
        return "[yellow]unknown[/]"
    votes = [
        name for name, has in (("consul", node.consul_voter), ("nomad", node.nomad_voter)) if has
    ]
    text = "+".join(votes) or "-"
    return f"[red]{text}[/]" if node.server and len(votes) < 2 else text


def _service_table(status: ClusterStatus) -> Table:
    from rich.markup import escape

    table = console.table("SERVICE", "HEALTHY", "DESIRED")
    for service in status.services:
        colour = "green" if service.healthy >= service.desired else "red"
        table.add_row(escape(service.name), f"[{colour}]{service.healthy}[/]", str(service.desired))
    return table


def _coloured(state: AgentState | NomadState) -> str:
    colour = "green" if state in GOOD else "yellow" if state in NEUTRAL else "red"
    return f"[{colour}]{state.value}[/]"
