"""`bob images`: container images from Debian packages, and images of virtual machines."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any

import typer

from bob import console
from bob.commands import _vm_images
from bob.commands._cluster import ClusterOption
from bob.commands._vm_images import SCHEMA
from bob.console import Format, OutputOption

if TYPE_CHECKING:
    from bob.images.recipes import Recipes
    from bob.images.registry import Registry
    from bob.state.operator_context import Context

SANDBOX = "sandbox"  # the default sandbox name

NamesArgument = Annotated[
    list[str] | None, typer.Argument(metavar="[IMAGE…]", help="The images. Default: all.")
]
RegistryOption = Annotated[
    str | None,
    typer.Option(
        "--registry",
        metavar="HOST:PORT",
        help="HOST:PORT, or https://HOST:PORT with TLS. Default: the cluster's registry.",
    ),
]
ReleaseOption = Annotated[
    str | None,
    typer.Option(
        metavar="NAME",
        help="The OpenStack release. Default: the cluster's, else the latest.",
    ),
]
SandboxOption = Annotated[
    str | None, typer.Option("--sandbox", metavar="NAME", help="Use the registry of a sandbox.")
]


def register(app: typer.Typer) -> None:
    """Add `bob images`."""
    group = typer.Typer(no_args_is_help=True, help="Build service images, and manage VM images.")
    for command in (build, push, ls, _vm_images.add, _vm_images.rm):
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
    from bob.offline import loading
    from bob.state.operator_context import Context

    recipes = Recipes(release=release or _release(cluster))
    place = _registry(registry, sandbox, cluster)
    if isinstance(place, Context):
        done = send(place, recipes, names or loading.images(place.cluster, recipes), say)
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
    vm: Annotated[bool, typer.Option("--vm", help="List only the VM images.")] = False,
    registry: RegistryOption = None,
    sandbox: SandboxOption = None,
    release: ReleaseOption = None,
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """List the service images and which are in the registry, and the VM images."""
    from bob.commands._registry import own_registry
    from bob.errors import UsageError
    from bob.images.recipes import Recipes
    from bob.projects import clouds_file
    from bob.state.operator_context import Context

    if vm or (not (registry or sandbox or release) and clouds_file.chosen(cluster)):
        rows = _vm_images.listed(cluster)
        console.emit({"schema": SCHEMA, "vm_images": rows}, output, lambda: _vm_images.draw(rows))
        return
    recipes = Recipes(release=release or _release(cluster))
    try:
        place = _registry(registry, sandbox, cluster)
        found = own_registry(place) if isinstance(place, Context) else place
    except UsageError:  # without a cluster or sandbox, still list the local images
        if registry or sandbox or cluster:
            raise
        found = None
    others = None if registry or sandbox else _vm_images.listed_if_served(cluster)
    _show(recipes, recipes.names(), found, output, vm_images=others)


def _release(cluster: str | None) -> str | None:
    """Return the cluster's OpenStack release, or None if no cluster is reachable."""
    from bob.errors import BobError
    from bob.services.release import release_of
    from bob.state.operator_context import Context

    try:
        return release_of(Context.load(cluster).consul())
    except BobError:
        return None


def _registry(address: str | None, sandbox: str | None, cluster: str | None) -> Registry | Context:
    """Return the selected registry, or a cluster's context to mean its built-in registry.

    The default is the registry in the current cluster's inventory, otherwise its built-in one.
    Without a cluster, the default sandbox's is used. Raises `UsageError`.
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
    recipes: Recipes,
    names: list[str] | tuple[str, ...],
    registry: Registry | None,
    output: Format,
    **more: Any,
) -> None:
    rows = [describe(recipes, name, registry) for name in names]
    view = {"schema": SCHEMA, "registry": registry.name if registry else None, "images": rows}
    console.emit(view | more, output, lambda: _draw(view | more))


def describe(recipes: Recipes, name: str, registry: Registry | None) -> dict[str, Any]:
    """Build an image's row. Sizes are in bytes; `built` and `registry` are None if absent."""
    from bob.images import pushing, store

    chain = recipes.chain(name)
    built = pushing.image(recipes, name) if store.available(chain) else None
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
    """Print one line per image, with its total size and, in parentheses, its own layer's."""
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
    if view.get("vm_images"):
        console.out.print()
        _vm_images.draw(view["vm_images"])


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
