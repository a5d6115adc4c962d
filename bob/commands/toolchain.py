"""`bob toolchain`: fetch and cache the consul, nomad and consul-template binaries."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from bob import console
from bob.commands._cluster import load_cluster
from bob.console import Format, OutputOption

if TYPE_CHECKING:
    from bob.toolchain import Tool
    from bob.toolchain.options import ToolOptions

SCHEMA = "bob/toolchain/1"

InventoryOption = Annotated[
    Path | None,
    typer.Option(
        "--file", "-f", metavar="cluster.yaml",
        help="An inventory with the versions, checksums, mirror and path.",
    ),
]  # fmt: skip
PathOption = Annotated[
    Path | None,
    typer.Option("--path", help="A directory with your own binaries, which take precedence."),
]
MirrorOption = Annotated[
    str | None,
    typer.Option("--mirror", metavar="URL", help="The base URL of the release archives."),
]
SandboxOption = Annotated[
    bool,
    typer.Option(
        "--sandbox",
        help="For sandboxes and tests: fall back to an older Consul if the archive is unreachable.",
    ),
]


def register(app: typer.Typer) -> None:
    """Add `bob toolchain`."""
    group = typer.Typer(
        no_args_is_help=True, help="Fetch and cache consul, nomad and consul-template."
    )
    group.command()(ensure)
    group.command()(status)
    app.add_typer(group, name="toolchain")


def ensure(
    file: InventoryOption = None,
    path: PathOption = None,
    mirror: MirrorOption = None,
    sandbox: SandboxOption = False,
    output: OutputOption = Format.TEXT,
) -> None:
    """Fetch missing binaries: from your path, the cache, the archive, conda-forge or Go."""
    from bob.toolchain.display import Display

    options = _options(file, path, mirror)
    with Display(console.err) as display:
        if sandbox:
            options = options.for_sandbox(display)
        tools = options.ensure(display)
    _show({tool.name: tool for tool in tools}, options, output)


def status(
    file: InventoryOption = None,
    path: PathOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Show which binaries are cached."""
    options = _options(file, path, None)
    _show(options.status(), options, output)


def _options(file: Path | None, path: Path | None, mirror: str | None) -> ToolOptions:
    from bob.toolchain.options import options_of

    return options_of(load_cluster(file) if file else None, path=path, mirror=mirror)


def _show(tools: Mapping[str, Tool | None], options: ToolOptions, output: Format) -> None:
    rows = [_row(name, options.wanted_version(name), tool) for name, tool in tools.items()]
    console.emit({"schema": SCHEMA, "tools": rows}, output, lambda: _draw(rows))


def _row(name: str, version: str, tool: Tool | None) -> dict[str, Any]:
    return {
        "name": name,
        "wanted": version,
        "state": "ready" if tool else "missing",
        "source": tool.source if tool else None,
        "path": str(tool.path) if tool else None,
        "sha256": tool.sha256 if tool else None,
        "size": tool.size if tool else None,
    }


def _draw(rows: list[dict[str, Any]]) -> None:
    """Print one line per tool, with the path last and untruncated for easy copying."""
    from rich.filesize import decimal
    from rich.markup import escape

    for row in rows:
        ready = row["state"] == "ready"
        state = f"[{'green' if ready else 'yellow'}]{row['state']:7}[/]"
        line = f"{row['name']:15}  {row['wanted']:8}  {state}"
        if ready:
            line += f"  {row['source']:7}  {decimal(row['size']):>8}  {escape(row['path'])}"
        console.out.print(line)
