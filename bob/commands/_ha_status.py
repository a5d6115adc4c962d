"""Renders `bob ha status`.

Avoids importing Typer, which takes longer than reading the state.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from bob import console
from bob.console import Format
from bob.errors import Degraded
from bob.state.operator_context import Context
from bob.state.operator_refresh import refresh
from bob.upkeep.compute_ha.state import HaState, look
from computeha.config import Action
from computeha.fencing import NO_BMC, NOT_ASKED, OWN
from computeha.model import Link, Phase, Record, Stage

if TYPE_CHECKING:
    from rich.table import Table


SCHEMA = "bob/ha/1"
NEVER_HEARD = "never heard"  # `computeha.report` uses this in place of a phase
BMCS = {
    OWN: "[green]proven[/]",
    NO_BMC: "[yellow]none[/]",
    NOT_ASKED: "[dim]not queried[/]",
    None: "-",
}
COLOURS = {Link.UP: "green", Link.DOWN: "red", Link.UNKNOWN: "yellow"}


def show(cluster: str | None, output: Format) -> None:
    """Print the compute HA status. Raises `Degraded` if something needs attention."""
    context = refresh(Context.load(cluster))
    view = overview(look(context.consul()))
    console.emit(view, output, lambda: draw_overview(view))
    if view["complaints"]:
        first = console.first_of(view["complaints"])
        host = next((each["host"] for each in view["hosts"] if each["complaint"]), None)
        raise Degraded(
            f"compute HA of {context.cluster} is degraded: {first}",
            cure=f"For the cause and your options: bob ha explain {host}" if host else "",
        )


def overview(state: HaState) -> dict[str, Any]:
    """Build the view of `bob ha status`."""
    hosts = [host_view(host, state) for host in state.hosts]
    troubled = [f"{each['host']}: {each['complaint']}" for each in hosts if each["complaint"]]
    return {
        "schema": SCHEMA,
        "cluster": state.cluster,
        "mode": state.section["mode"],
        "leader": state.leader or None,
        "paused": state.paused or None,
        "complaints": [*_lacks(state), *troubled],
        "hosts": hosts,
    }


def host_view(host: str, state: HaState) -> dict[str, Any]:
    """Build the view of one host from its record and the leader's report.

    `complaint` says why the host needs attention, or is "". `notes` are informational.
    """
    record, said = state.record(host), state.said.get(host, {})
    found = {
        "host": host,
        "stage": record.stage,
        "since": record.at or None,
        "networks": said.get("networks") or dict.fromkeys(state.networks, Link.UNKNOWN),
        "action": said.get("action", Action.NONE),
        "phase": said.get("phase"),
        "vms": said.get("vms"),
        "watchdog": said.get("armed"),
        "softdog": said.get("softdog", False),
        "isolation": said.get("isolation"),
        "bmc": said.get("bmc"),
        "away": host in state.away,
    }
    notes = list(said.get("left", []))
    if found["bmc"] not in BMCS:
        notes.append(f"its BMC is unusable: {found['bmc']}")
    complaint = "" if found["away"] else _complaint(found, record, said)
    return found | {"complaint": complaint, "notes": notes}


def draw_overview(view: dict[str, Any]) -> None:
    """Print the overall health, leader, host table and problems."""
    from rich.markup import escape

    verdict = "[bold red]degraded[/]" if view["complaints"] else "[bold green]healthy[/]"
    console.out.print(f"[bold]Compute HA of {escape(view['cluster'])}[/]: {verdict}")
    console.out.print(f"Leader: {escape(view['leader'] or '') or '[red]none[/]'}")
    if view["hosts"]:
        console.out.print(_table(view["hosts"]))
    for complaint in view["complaints"]:
        console.out.print(f"[red]•[/] {escape(complaint)}")
    for host in view["hosts"]:
        for note in host["notes"]:
            console.out.print(f"[dim]• {escape(host['host'])}: {escape(note)}[/]")


def _lacks(state: HaState) -> list[str]:
    """List cluster-wide problems, replacing the leader's pause notice with one on how to resume."""
    lacks = [one for one in state.missing if one != state.paused]
    if not state.leader:
        lacks.insert(0, "no leader: failed hosts are not evacuated until one is elected")
    if state.paused:
        lacks.append(f"{state.paused}. To resume: bob ha resume")
    if not state.hosts:
        lacks.append("no node has the compute role")
    return lacks


def _complaint(host: dict[str, Any], record: Record, said: Mapping[str, Any]) -> str:
    """Return why a host needs attention, or "" if it does not."""
    if not said:
        return "no leader has reported on it yet"
    if host["phase"] == NEVER_HEARD:
        return (
            "its computeha has never sent a heartbeat. Is the host on? See journalctl -u computeha "
            "there"
        )
    if record.stage is not Stage.IN_SERVICE:
        now = record.held or str(said["nova"])
        return now if record.reason in now else f"{record.reason}; {now}".removesuffix("; ")
    if record.held or any(link != Link.UP for link in host["networks"].values()):
        return record.held or str(said["why"])
    if host["phase"] != Phase.OPEN:
        return "it has fenced itself and waits to be unfenced"
    return str(said.get("unprovable", ""))


def _table(hosts: list[dict[str, Any]]) -> Table:
    networks = list(hosts[0]["networks"])
    titles = ("HOST", *(n.upper() for n in networks), "STAGE", "VMS", "WATCHDOG", "BMC")
    table = console.table(*titles, overflow="fold")
    for host in hosts:
        table.add_row(*_cells(host, networks))
    return table


def _watchdog(host: dict[str, Any]) -> str:
    if not host["watchdog"]:
        return "[yellow]none[/]"
    return "[yellow]softdog[/]" if host["softdog"] else "[green]armed[/]"


def _cells(host: dict[str, Any], networks: list[str]) -> list[str]:
    links = [Link(host["networks"][name]) for name in networks]
    stage = "in maintenance" if host["away"] else host["stage"]
    return [
        host["host"],
        *(f"[{COLOURS[link]}]{link}[/]" for link in links),
        f"[{'green' if stage == Stage.IN_SERVICE else 'yellow'}]{stage}[/]",
        "-" if host["vms"] is None else str(host["vms"]),
        _watchdog(host),
        BMCS.get(host["bmc"], "[red]fault[/]"),
    ]
