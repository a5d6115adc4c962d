"""`bob bundle`: an archive for sites without internet access."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from bob import console, units
from bob.commands._cluster import ClusterOption, catalogue_of, load_cluster, load_context
from bob.commands.deploy import CINDER, CLOUD_SERVICES
from bob.console import Format, OutputOption
from bob.errors import Unfinished, UsageError

if TYPE_CHECKING:
    from bob.offline.archive import Manifest
    from bob.offline.writing import Request


def bundle(
    file: Annotated[Path, typer.Argument(metavar="FILE", help="The archive.")],
    debian: Annotated[
        list[str] | None,
        typer.Option(metavar="VERSION", help="The hosts' Debian: 12, or 13 (the default)."),
    ] = None,
    service: Annotated[
        list[str] | None,
        typer.Option(metavar="NAME", help="Add the image of a service beyond the cloud's."),
    ] = None,
    without: Annotated[
        list[str] | None, typer.Option(metavar="NAME", help="Leave out horizon or cinder.")
    ] = None,
    package: Annotated[
        list[str] | None, typer.Option(metavar="NAME", help="Add a Debian package for the hosts.")
    ] = None,
    inventory: Annotated[
        Path | None,
        typer.Option("--file", "-f", help="Take `versions` and `toolchain` from this inventory."),
    ] = None,
    fresh: Annotated[
        bool, typer.Option("--fresh", help="Rebuild cached images from current packages.")
    ] = False,
    check: Annotated[bool, typer.Option("--check", help="Instead, verify FILE.")] = False,
    use: Annotated[
        bool, typer.Option("--use", help="Instead, switch an existing cluster to FILE.")
    ] = False,
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Write one archive with the packages, binaries and images for an offline installation."""
    from bob.offline import archive

    if check + use + any((debian, service, without, package, inventory, fresh)) > 1:
        raise UsageError(
            "these options do not go together",
            cure="Use --check or --use alone; the others are for writing a bundle.",
        )
    if check:
        with console.err.status("verifying the bundle"):
            manifest = archive.verify(file)
    elif use:
        manifest = archive.manifest_of(file)
        _use(file, cluster)
    else:
        request = _request(debian or [], service or [], without or [], package or [], fresh=fresh)
        manifest = _write(file, request, inventory)
    size, fields = file.stat().st_size, manifest.model_dump(mode="json", exclude={"files"})
    view = {"schema": "bob/bundle/1", "bytes": size, "digest": manifest.digest, **fields}
    lines = (
        f"{file}: {units.binary(size)} for Debian {' and '.join(manifest.debian)}, verified",
        f"Digest: {manifest.digest}",
    )
    console.emit(view, output, lambda: console.out.print("\n".join(lines), markup=False))


def _request(
    versions: list[str], more: list[str], without: list[str], packages: list[str], *, fresh: bool
) -> Request:
    from bob.commands._deploy_cloud import left_out
    from bob.machine import debian
    from bob.offline import debs
    from bob.offline.writing import Request
    from bob.project_services import features

    catalogue = catalogue_of(None)
    cloud = {*CLOUD_SERVICES, CINDER} - left_out(without, reduced=False)
    optional = features.among(more, catalogue)
    needed = catalogue.in_order(*cloud, *features.expand(more, optional))
    images = {each.pull for each in (*needed, *features.with_images(needed, optional)) if each.pull}
    releases = sorted({*map(debian.named, versions)}) or debian.RELEASES[-1:]
    return Request(tuple(releases), debs.wanted(catalogue, packages), tuple(sorted(images)), fresh)


def _write(file: Path, request: Request, inventory: Path | None) -> Manifest:
    from bob.offline import writing
    from bob.toolchain.display import Display
    from bob.toolchain.options import options_of

    writing.check(file)
    options = options_of(load_cluster(inventory) if inventory else None)
    with Display(console.err) as display:
        tools = options.ensure(display)
    return writing.write(file, request, tools, _say)


def _use(file: Path, cluster: str | None) -> None:
    from bob.offline import loading

    context = load_context(cluster)
    with console.err.status("verifying the bundle"):
        unpacked = loading.unpack(file)
    if unreachable := loading.distribute(context, unpacked, _say):
        raise Unfinished(
            f"{', '.join(unreachable)}: unreachable, so the packages were not copied there",
            cure="Run the command again when it is back.",
        )


def _say(line: str) -> None:
    console.err.print(line, markup=False)
