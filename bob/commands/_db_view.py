"""JSON views and text output of `bob db`."""

from __future__ import annotations

from dataclasses import asdict
from typing import Any

from rich.markup import escape

from bob import console, units
from bob.database.backups import told as told_time
from bob.database.state import SERVICE, Database
from bob.state.backups import Backups
from galera_bootstrap.facts import NodeFacts, Server

STATUS_SCHEMA = "bob/db/1"
EXPLAIN_SCHEMA = "bob/db-explain/1"
BACKUPS_SCHEMA = "bob/db-backups/1"
SILENT = "silent"


def status_view(cluster: str, database: Database, known: Backups, now: float) -> dict[str, Any]:
    """Build the view of `bob db status`.

    `losses` gives the consequence of each node failing now, or "" if there is none.
    """
    last = known.find("last")
    complaints = [*database.complaints()]
    if known.late(now):
        complaints.append("no new backup was made: see bob op ls")
    return {
        "schema": STATUS_SCHEMA,
        "cluster": cluster,
        "service": SERVICE,
        "healthy": not complaints,
        "sentence": _sentence(database),
        "writer": database.writer or None,
        "complaints": complaints,
        "losses": database.losses,
        "nodes": [_node(name, database) for name in database.members],
        "backup": last.model_dump(mode="json") if last else None,
    }


def draw_status(view: dict[str, Any]) -> None:
    """Print the database's health, summary, node table and problems."""
    verdict = "[bold green]healthy[/]" if view["healthy"] else "[bold red]degraded[/]"
    console.out.print(f"[bold]Database of {escape(view['cluster'])}[/]: {verdict}")
    console.out.print(escape(view["sentence"]))
    known = [each for each in view["nodes"] if each["server"] != SILENT]
    if known:
        table = console.table("NODE", "SERVER", "DATA", "SIZE", "FREE", overflow="fold")
        for each in view["nodes"]:
            server = each["server"] + (", writer" if each["node"] == view["writer"] else "")
            sizes = [_size(each[key]) for key in ("size", "free")]
            table.add_row(each["node"], server, each["holds"], *sizes)
        console.out.print(table)
    if last := view["backup"]:
        console.out.print(f"Last backup: {told_time(last['id'])}, on {last['node']}")
    for complaint in view["complaints"]:
        console.out.print(f"[red]•[/] {escape(complaint)}")


def explanation(cluster: str, database: Database) -> dict[str, Any]:
    """Build the view of `bob db explain`: the raw records and each node's decision."""
    now = database.now
    return {
        "schema": EXPLAIN_SCHEMA,
        "cluster": cluster,
        "service": SERVICE,
        "history": asdict(now.history) if now.history else None,
        "lost": sorted(now.lost),
        "accepted": now.accepted or None,
        "unreadable": dict(database.unreadable),
        "single": list(database.plain),
        "nodes": {name: asdict(node) for name, node in now.nodes.items()},
        "decisions": {
            name: {"do": each.do.value, "why": each.why, "after": each.after}
            for name, each in database.decisions.items()
        },
        "silent": [name for name in database.members if name not in now.nodes],
    }


def draw_explanation(view: dict[str, Any]) -> None:
    """Print the history, a table of node facts, and each node's decision."""
    if view["single"]:
        console.out.print(_single(view["single"]))
        return
    console.out.print(escape(_history(view["history"])))
    if view["lost"]:
        console.out.print(f"Data lost for good: {', '.join(view['lost'])}")
    if view["accepted"]:
        console.out.print(f"An operator chose the data of {escape(view['accepted'])}")
    titles = ("NODE", "SERVER", "DATA", "POSITION", "EPOCH", "GROUP", "ALONE", "VERSION")
    table = console.table(*titles, "SIZE", "FREE", overflow="fold")
    for name, node in view["nodes"].items():
        place = node["position"]
        table.add_row(
            name,
            node["server"],
            node["data"],
            f"{place['cluster'][:8]}:{place['number']}" if place else "-",
            str(node["epoch"] or "-"),
            ", ".join(node["group"]) or "-",
            "yes" if node["alone"] else "no",
            escape(node["version"] or "-"),
            _size(node["size"]),
            _size(node["free"]),
        )
    for name in view["silent"]:
        table.add_row(name, SILENT, *["-"] * 8)
    console.out.print(table)
    for key, why in view["unreadable"].items():
        console.out.print(f"[red]•[/] {escape(f'{key}: {why}')}")
    for name, each in view["decisions"].items():
        late = f" (if that holds for {each['after']:.0f} s)" if each["after"] else ""
        console.out.print(f"{name}: [bold]{each['do']}[/]: {escape(each['why'])}{late}")
        if note := view["nodes"][name]["note"]:
            console.out.print(f"    [dim]{escape(note)}[/]")


def backups_view(cluster: str, known: Backups) -> dict[str, Any]:
    """Build the view of `bob db backups`, newest first."""
    return {
        "schema": BACKUPS_SCHEMA,
        "cluster": cluster,
        "service": SERVICE,
        "every_hours": known.every,
        "kept": known.kept,
        "backups": [each.model_dump(mode="json") for each in reversed(known.backups)],
    }


def draw_backups(view: dict[str, Any]) -> None:
    """Print the backups and their schedule."""
    if view["backups"]:
        table = console.table(
            "BACKUP", "CREATED", "NODE", "SOURCE", "SIZE", "TABLES", overflow="fold"
        )
        for each in view["backups"]:
            size = units.decimal(each["bytes"])
            table.add_row(
                each["id"],
                told_time(each["id"]),
                each["node"],
                each["source"],
                size,
                str(each["tables"]),
            )
        console.out.print(table)
    else:
        console.out.print("No backups yet.")
    if view["every_hours"]:
        often = f"One every {view['every_hours']:g} hours, {view['kept']} are kept"
        console.out.print(f"{often}: bob config set mariadb backup_hours=… backups_kept=…")
    else:
        console.out.print("[yellow]Automatic backups are off.[/]")


def _sentence(database: Database) -> str:
    """Summarize which node is the writer and which failures are tolerated."""
    if database.plain:
        return _single(database.plain)
    if not database.writer:
        return "There is no writer."
    first = f"{database.writer} is the writer"
    if not any(database.losses.values()):
        return f"{first}; any one node may fail."
    return f"{first}. " + " ".join(
        f"If {name} fails, {what}." for name, what in database.losses.items() if what
    )


def _single(nodes: tuple[str, ...] | list[str]) -> str:
    return (
        f"The only copy is on {', '.join(nodes)}, deployed by an older version of Bob. bob deploy "
        f"{SERVICE} keeps its data and, with three or more nodes, replicates it."
    )


def _node(name: str, database: Database) -> dict[str, Any]:
    """Build the view of one node. `holds` describes how current its data is."""
    node = database.now.nodes.get(name)
    decision = database.decisions.get(name)
    behind = database.behind(name)
    return {
        "node": name,
        "server": node.server.value if node else "running" if name in database.plain else SILENT,
        "holds": _holds(node, behind) if node else "-",
        "behind": behind,
        "size": node.size if node else None,
        "free": node.free if node else None,
        "does": decision.do.value if decision else None,
        "why": decision.why if decision else None,
    }


def _holds(node: NodeFacts, behind: int | None) -> str:
    if behind is None or not node.position:
        return node.data.value
    if behind == 0:
        return "all"
    if node.server is Server.PRIMARY:  # only appears behind because it was sampled earlier
        return "in sync"
    return f"{behind} transactions behind"


def _history(history: dict[str, Any] | None) -> str:
    if history is None:
        return "No history is recorded: the database never ran, or its records were lost."
    writers = ", ".join(history["writers"]) or "no node yet"
    return (
        f"Epoch {history['epoch']}, bootstrapped by {history['seed']} at {history['starts'][-1]}; "
        f"writers: {writers}"
    )


def _size(size: int | None) -> str:
    return "-" if size is None else units.decimal(size)
