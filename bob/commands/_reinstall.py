"""The part of `bob restore` for reinstalled hosts: the packages and images of the services."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, closing
from typing import TYPE_CHECKING

from bob import console
from bob.errors import BobError

if TYPE_CHECKING:
    from bob.services.catalogue import Catalogue
    from bob.services.specs import RecordedSpec
    from bob.state.operator_context import Context

REGISTRY_SECONDS = 300.0


def reinstall(context: Context) -> bool:
    """Reinstall the recorded services' packages and images. Return whether any were missing.

    Does not wait for the services to start, because most need their data first.
    """
    from bob.commands._cluster import catalogue_of
    from bob.commands._operation import follow
    from bob.operations.record import Request
    from bob.services.specs import read_specs

    catalogue = catalogue_of(context.consul())
    specs = {n: s for n, s in read_specs(context.consul()).items() if n in catalogue.names()}
    with console.err.status("checking the hosts") as status:
        bare = _install(context, catalogue, tuple(specs), status.update)
        lost = _send_lost(context, catalogue, specs, status.update)
    if lost:
        follow(context, Request("replace-images", " ".join(lost), {"build": lost}))
    return bare or bool(lost)


def _install(
    context: Context, catalogue: Catalogue, names: Sequence[str], say: Callable[[str], None]
) -> bool:
    from bob.clients.ssh import make_fleet
    from bob.services.deploy.intent import look_at_hosts, prepare
    from bob.upkeep.backup.run import replace_missing

    if not names:
        return False
    with ExitStack() as stack:
        try:
            fleet = stack.enter_context(closing(make_fleet(context.inventory(), context.folder)))
            lacks, _, _ = look_at_hosts(catalogue, catalogue.in_order(*names), fleet)
        except BobError as error:  # a restore to hosts that were not reinstalled needs no SSH
            console.err.print(f"warning: packages are not checked: {error}", markup=False)
            return False
        if lacks:
            say(f"installing packages on {', '.join(sorted(lacks))}")
            fleet.each(lambda host: prepare(host, lacks[host.name], say), lacks)
            replace_missing(context.nomad())
    return bool(lacks)


def _send_lost(
    context: Context,
    catalogue: Catalogue,
    specs: Mapping[str, RecordedSpec],
    say: Callable[[str], None],
) -> dict[str, str]:
    """Push local copies of the images that the registry has lost.

    Returns the recipe of every service whose image was lost.
    """
    from bob.commands._registry import answering_registry, find_images, send_found
    from bob.services.deploy.images import is_lost, is_own
    from bob.waiting import wait_for

    images = {name: spec.image for name, spec in specs.items() if spec.image and is_own(spec.image)}
    if not images:
        return {}
    say("waiting for the registry")
    registry = wait_for(
        lambda: answering_registry(context),
        what="a response from the registry",
        interval=1.0,
        deadline=REGISTRY_SECONDS,
        cure="See bob service show registry; then restore again.",
    )
    lost = [
        catalogue.service(name).running(image)
        for name, image in images.items()
        if is_lost(registry, image)
    ]
    send_found(context, find_images(context, lost, None, {}, lost=True), say)
    return {service.name: service.pull for service in lost if service.pull}
