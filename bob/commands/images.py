"""`bob images`: container images from Debian packages, and images of virtual machines."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any

import typer

from bob import console
from bob.commands._cluster import ClusterOption
from bob.console import Format, OutputOption

if TYPE_CHECKING:
    from bob.images.recipes import Recipes
    from bob.images.registry import Registry
    from bob.state.operator_context import Context

SCHEMA = "bob/images/1"
SANDBOX = "sandbox"  # the name of one that nobody named

NamesArgument = Annotated[
    list[str] | None, typer.Argument(metavar="[IMAGE…]", help="The images. Default: all.")
]
RegistryOption = Annotated[
    str | None,
    typer.Option(
        "--registry", metavar="HOST:PORT",
        help="HOST:PORT, or https://HOST:PORT with TLS. Default: the cluster's registry.",
    ),
]  # fmt: skip
ReleaseOption = Annotated[
    str | None,
    typer.Option(
        metavar="NAME", help="The OpenStack release. Default: the cluster's, else the latest.",
    ),
]  # fmt: skip
SandboxOption = Annotated[
    str | None, typer.Option("--sandbox", metavar="NAME", help="Use the registry of a sandbox.")
]


def register(app: typer.Typer) -> None:
    """Add `bob images`."""
    group = typer.Typer(no_args_is_help=True, help="Build service images, and add VM images.")
    for command in (build, push, ls, add):
        group.command()(command)
    app.add_typer(group, name="images")


def build(
    names: NamesArgument = None,
    fresh: Annotated[
        bool, typer.Option("--fresh", help="Rebuild with the latest packages.")
    ] = False,
    release: ReleaseOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Build service images and their bases (needs root)."""
    from bob.images import building
    from bob.images.recipes import Recipes

    recipes = Recipes(release=release or _release(None))
    made = building.build(recipes, names or [], fresh=fresh, say=say)
    _show(recipes, [layer.name for layer in made], None, output)


def push(
    names: NamesArgument = None,
    registry: RegistryOption = None,
    sandbox: SandboxOption = None,
    release: ReleaseOption = None,
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Push built images to a registry."""
    from bob.commands._registry import send
    from bob.images import pushing
    from bob.images.recipes import Recipes
    from bob.state.operator_context import Context

    recipes = Recipes(release=release or _release(cluster))
    place = _registry(registry, sandbox, cluster)
    if isinstance(place, Context):
        done = send(place, recipes, names or [], say)
    else:
        done = pushing.push(recipes, names or [], place, say)
    view = {
        "schema": SCHEMA,
        "images": [
            {
                "name": each.image.name,
                "version": each.image.version,
                "digest": each.image.digest,
                "references": list(each.references),
                "pinned": each.pinned,
                "sent": each.sent,
            }
            for each in done
        ],
    }
    console.emit(view, output, lambda: _draw_pushed(view))


def ls(
    registry: RegistryOption = None,
    sandbox: SandboxOption = None,
    release: ReleaseOption = None,
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """List the service images, their versions, and which are in the registry."""
    from bob.commands._registry import own_registry
    from bob.errors import UsageError
    from bob.images.recipes import Recipes
    from bob.state.operator_context import Context

    recipes = Recipes(release=release or _release(cluster))
    try:
        place = _registry(registry, sandbox, cluster)
        found = own_registry(place) if isinstance(place, Context) else place
    except UsageError:  # no cluster and no sandbox: there is still something to list
        if registry or sandbox or cluster:
            raise
        found = None
    _show(recipes, recipes.names(), found, output)


def add(
    source: Annotated[
        str, typer.Argument(metavar="FILE|URL", help="A disk image: qcow2, raw, vmdk …")
    ],
    name: Annotated[str, typer.Option(help="The image name. Default: the file name.")] = "",
    user: Annotated[
        str, typer.Option(help="The login user; detected for most distributions.")
    ] = "",
    checksum: Annotated[
        str, typer.Option("--sum", metavar="SUM", help="The expected SHA-256 or SHA-512 checksum.")
    ] = "",
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Upload a VM image to Glance, for bob launch --image NAME."""
    from contextlib import nullcontext
    from pathlib import Path

    from bob.cloud import disks
    from bob.cloud.connection import connected
    from bob.cloud.defaults import find_image, send_image
    from bob.cloud.launch import user_of_name
    from bob.commands import _storage_gate
    from bob.commands._cluster import load_context
    from bob.commands.launch import login
    from bob.errors import UsageError

    called = name or disks.name_of(source)
    remote = disks.is_address(source)
    if not remote:
        disks.format_of(Path(source).expanduser())  # what cannot be used is told before all else
    context = load_context(cluster)
    _storage_gate.check_storage(context)
    with console.err.status("querying the cloud") as status, connected(login(context)) as cloud:
        if find_image(cloud, called):
            raise UsageError(f"the image {called} already exists", cure="Choose another --name.")
        with (
            disks.fetched(source, status.update)
            if remote
            else nullcontext(Path(source).expanduser())
        ) as file:
            if checksum:
                disks.check_sum(file, checksum)
            kind = disks.format_of(file)
            known = {
                "architecture": disks.processor_of(file, f"{called} {file.name}"),
                "os_admin_user": user or user_of_name(f"{called} {file.name}"),
            }
            properties = {key: value for key, value in known.items() if value}
            image = send_image(cloud, file, called, properties, status.update, disk_format=kind)
    view = {"schema": SCHEMA, "added": {"name": called, "id": image.id, "format": kind, **known}}

    def draw() -> None:
        for_whom = f", user {known['os_admin_user']}" if known["os_admin_user"] else ""
        console.out.print(f"Added the image {called} ({kind}{for_whom}).", markup=False)
        console.out.print(f'  bob launch --image "{called}"', markup=False)

    console.emit(view, output, draw)


def _release(cluster: str | None) -> str | None:
    """The release of the current cluster; None without one that answers."""
    from bob.errors import BobError
    from bob.services.release import release_of
    from bob.state.operator_context import Context

    try:
        return release_of(Context.load(cluster).consul())
    except BobError:
        return None


def _registry(address: str | None, sandbox: str | None, cluster: str | None) -> Registry | Context:
    """The registry that is meant, or the cluster whose own one it is.

    Unless something is named it is that of the current cluster: the one in its inventory, else its
    own. A machine without a cluster may have a sandbox. Raises `UsageError`.
    """
    from bob.errors import UsageError
    from bob.images.registry import Registry
    from bob.sandbox.record import Sandbox
    from bob.state.operator_context import Context

    if address:
        return Registry(address)
    if sandbox:
        return Registry(Sandbox.load(sandbox).layout.registry_address)
    try:
        context = Context.load(cluster)
    except UsageError:
        if cluster:
            raise
        return Registry(Sandbox.load(SANDBOX).layout.registry_address)
    inventory = context.inventory()
    return Registry(inventory.registry) if inventory.registry else context


def _show(
    recipes: Recipes, names: list[str] | tuple[str, ...], registry: Registry | None, output: Format
) -> None:
    rows = [describe(recipes, name, registry) for name in names]
    view = {"schema": SCHEMA, "registry": registry.name if registry else None, "images": rows}
    console.emit(view, output, lambda: _draw(view))


def describe(recipes: Recipes, name: str, registry: Registry | None) -> dict[str, Any]:
    """One image as the view shows it; sizes in bytes, `built` and `registry` null if it is not."""
    from bob.images import pushing, store

    chain = recipes.chain(name)
    built = pushing.image(recipes, name) if store.built(chain) else None
    repository, *_ = pushing.repositories(chain[-1])
    there = registry.digest(repository, pushing.tag_of(recipes, name)) if registry else None
    return {
        "name": name,
        "title": chain[-1].title,
        "base": chain[-1].base,
        "built": built
        and {
            "version": built.version,
            "digest": built.digest,
            "size": built.size,
            "layer": built.layers[-1].packed.size,
            "unpacked": sum(layer.packed.unpacked for layer in built.layers),
        },
        "registry": there,
    }


def _draw(view: dict[str, Any]) -> None:
    """One line per image; size is that of all its layers, its own layer's in parentheses."""
    from rich.filesize import decimal

    for row in view["images"]:
        built = row["built"]
        if built:
            version = f"{built['version']:24}"
            size = f"{decimal(built['size']):>9} ({decimal(built['layer'])})"
        else:
            version, size = f"[yellow]{'not built':24}[/]", ""
        line = f"{row['name']:10}  {version}  {size:20}"
        if view["registry"]:
            line += f"  {_state(row):24}"
        console.out.print(f"{line}  [dim]{row['title']}[/]")


def _state(row: dict[str, Any]) -> str:
    if not row["registry"]:
        return "not in the registry"
    if not row["built"]:
        return "in the registry"
    same = row["registry"] == row["built"]["digest"]
    return "in the registry" if same else "differs from the registry"


def _draw_pushed(view: dict[str, Any]) -> None:
    from rich.filesize import decimal

    for row in view["images"]:
        sent = f"pushed {decimal(row['sent'])}" if row["sent"] else "already present"
        console.out.print(f"{row['references'][0]}  {row['version']}  {sent}")


def say(line: str) -> None:
    """Print one line of progress."""
    console.err.print(f"[dim]{line}[/]")
