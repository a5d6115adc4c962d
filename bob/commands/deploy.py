"""`bob deploy`: deploy catalogue services and their dependencies, and wait until they respond."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from bob import console, logs
from bob.commands import _deploy_cloud, _deploy_output, _k8s_offer
from bob.commands._cluster import ClusterOption, load_context
from bob.commands._operation import AcceptOption, follow
from bob.console import Format, OutputOption, YesOption
from bob.errors import BobError, UsageError
from bob.provision.agents import REGISTRY_SERVICE

if TYPE_CHECKING:
    from rich.status import Status

    from bob.clients.consul import Consul
    from bob.clients.nomad import Nomad
    from bob.clients.ssh import Fleet
    from bob.services.catalogue import Catalogue
    from bob.services.deploy.images import Found
    from bob.services.deploy.intent import Intent
    from bob.state.operator_context import Context

SCHEMA, SHOWN = _deploy_output.SCHEMA, _deploy_output.SHOWN  # released under this module
DAY = 24 * 3600
KEEPALIVED, HAPROXY = "keepalived", "haproxy"
CEPH, STORAGE = "ceph", "deploy-storage"
CLOUD = "cloud"
CINDER = "cinder"
CLOUD_SERVICES = (KEEPALIVED, "compute", "horizon")  # their dependencies are deployed too

CatalogueOption = Annotated[
    Path | None,
    typer.Option(
        "--catalogue",
        envvar="BOB_CATALOGUE",
        metavar="DIR",
        help="A directory with your own services.",
    ),
]
RegistryOption = Annotated[
    str | None,
    typer.Option(
        envvar="BOB_REGISTRY",
        metavar="HOST:PORT",
        help="The registry that hosts pull images from.",
    ),
]
ImageOption = Annotated[
    list[str] | None,
    typer.Option(
        "--image",
        metavar="SERVICE=REFERENCE",
        help="Use this image for a service instead of Bob's.",
    ),
]
ReleaseOption = Annotated[
    str | None,
    typer.Option(
        metavar="NAME",
        help="The OpenStack release of a new cloud. Default: the latest.",
    ),
]
WipeOption = Annotated[
    list[str] | None,
    typer.Option(
        metavar="HOST:DISK",
        help="For ceph: erase and use this disk, whatever is on it.",
    ),
]

WithoutOption = Annotated[
    list[str] | None,
    typer.Option(metavar="SERVICE", help="For cloud: leave out horizon, cinder or monitoring."),
]
ReducedOption = Annotated[
    bool,
    typer.Option(
        "--reduced",
        help="For a test cloud: one instance of RabbitMQ and of each API, no Horizon, no test VM.",
    ),
]
NoTestVmOption = Annotated[
    bool, typer.Option("--no-test-vm", help="For cloud: do not boot a test VM.")
]


def deploy(
    services: Annotated[
        list[str],
        typer.Argument(
            metavar="SERVICE...",
            help="Services from the catalogue, like demo; cloud for OpenStack; ceph; or lb, "
            "port-forwarding, firewall, qos, vpn, s3, shares, encryption and k8s for projects.",
        ),
    ],
    catalogue: CatalogueOption = None,
    registry: RegistryOption = None,
    image: ImageOption = None,
    wipe: WipeOption = None,
    release: ReleaseOption = None,
    cluster: ClusterOption = None,
    yes: YesOption = False,
    output: OutputOption = Format.TEXT,
    without: WithoutOption = None,
    reduced: ReducedOption = False,
    no_test_vm: NoTestVmOption = False,
    accept: AcceptOption = None,
) -> None:
    """Deploy services and wait until they are healthy. Safe to rerun.

    Packages are installed by SSH, and the robot does the rest. A missing image is uploaded from the
    workstation or built on a host.
    """
    from bob.clients.ssh import make_fleet
    from bob.cloud.plan import SINGLE_WHEN_REDUCED, has_shared_storage
    from bob.commands._cluster import brought_along, catalogue_of
    from bob.commands._registry import find_images, planned, send_found
    from bob.monitoring import settings as monitoring
    from bob.monitoring.status import await_stores
    from bob.operations.record import Request
    from bob.project_services import features
    from bob.services.deploy.images import parse_images
    from bob.services.deploy.intent import intend
    from bob.services.deploy.run import await_answer, prepare_hosts
    from bob.services.release import release_of
    from bob.services.tls.switch import other_https_port

    if wipe and CEPH not in services:
        raise UsageError("--wipe applies only to ceph", cure="bob deploy ceph --wipe HOST:DISK")
    if (without or reduced or no_test_vm) and CLOUD not in services:
        raise UsageError(
            "--without, --reduced and --no-test-vm apply only to cloud", cure="Leave them out."
        )
    left_out = _deploy_cloud.left_out(without or (), reduced=reduced).difference(services)
    single = SINGLE_WHEN_REDUCED if reduced else ()
    began = time.monotonic()
    given = parse_images(image or ())
    try:
        context = load_context(cluster)
    except UsageError:
        for name in set(services) - {CEPH, CLOUD, *features.FEATURES}:  # unknown names come first
            catalogue_of(None, catalogue).service(name)
        raise
    nomad, consul = context.nomad(), context.consul()
    known = catalogue_of(consul, catalogue)
    cloud = CLOUD in services and CLOUD not in known.names()
    ceph, disks = CEPH in services and CEPH not in known.names(), _disks(wipe or ())
    services = [name for name in services if not (ceph and name == CEPH)]
    optional, release = features.among(services, known), release_of(consul, release)
    for feature in (*optional, *filter(None, map(features.PARTS.get, services))):
        features.check(consul, feature, release, with_cloud=cloud)
    lacks_k8s = features.K8S in optional and _k8s_offer.is_missing(consul)
    services = features.expand(services, optional)
    if cloud:
        services = [*(name for name in services if name != CLOUD), *CLOUD_SERVICES]
        services += [] if monitoring.is_replaced(consul) else [monitoring.SERVICE]
        ceph = _deploy_cloud.wants_ceph(consul) or ceph
        services += [CINDER] if ceph or has_shared_storage(consul) else []
    elif ceph:
        _deploy_storage(cluster, disks, Format.TEXT if services else output, yes=yes)
        if not services:
            return
    asked = tuple(dict.fromkeys(name for name in services if name not in left_out))
    needed, target = known.in_order(*asked), CLOUD if cloud else " ".join(asked)
    brought = brought_along(consul, needed, catalogue)
    inventory = context.inventory()
    pulled = features.with_images(needed, optional)
    found = find_images(context, pulled, registry or inventory.registry, given, release=release)
    fleet = make_fleet(inventory, context.folder)
    try:
        with console.err.status("checking the hosts"):
            if cloud:
                _deploy_cloud.check_disk_space(consul, fleet, found, accept or ())
            first = _registry_for(context, found, known, nomad, consul, fleet)
            intent = intend(
                known,
                asked,
                nomad,
                consul,
                fleet,
                planned(found),
                with_storage=ceph,
                release=release,
                single=single,
            )
        address = _entry_address(consul) if any(s.name == KEEPALIVED for s in needed) else ""
        more = _deploy_cloud.ceph_lines(disks) if cloud and ceph else []
        more += [f"{KEEPALIVED}: VIP {address}, from the free addresses"] if address else []
        port = other_https_port(consul, known, needed)
        more += [f"{HAPROXY}: HTTPS on port {port[0]}, because {port[1]} uses 443"] if port else []
        switches = features.switching(consul, on=optional)
        more += [f"{each.target}: restart with the new extensions" for each in switches]
        more += ["k8s: build and upload its images"] * lacks_k8s
        _deploy_output.show_plan(first, found, intent, more)
        if reduced:
            console.err.print("[yellow]warning:[/] a reduced cloud stops with the host of RabbitMQ")
        if more or intent.lines():
            console.confirm(f"Deploy {target} to the cluster {context.cluster}?", yes=yes)
        with console.err.status("") as status:
            for each in filter(None, (first, intent)):
                # The robot installs a cloud's packages, but only the CLI can load an image.
                if not cloud or any(lack.images for lack in each.lacks.values()):
                    prepare_hosts(each, nomad, fleet, _speaker(status))
    finally:
        fleet.close()
    if port:
        follow(context, Request("configure", HAPROXY, {"values": {"https_port": str(port[0])}}))
    for request in features.preparing(asked):
        follow(context, request)
    if cloud:
        plan = _deploy_cloud.plan_of(
            context,
            asked,
            intent,
            found,
            catalogue=brought,
            vip=address,
            ceph=ceph,
            wipe=disks,
            registry=first is not None,
            single=single,
            **_basis(consul, intent, found),
        )
        operation = _deploy_cloud.run(context, plan, found)
    else:
        if address:
            follow(context, Request("configure", KEEPALIVED, {"values": {"address": address}}))
        if first:
            _bring_up_registry(context, first)
        with console.err.status("") as status:
            send_found(context, found, _speaker(status))
        build, basis = found.nearly | found.missing, _basis(consul, intent, found)
        operation = _have_it_run(context, target, intent, brought, build, **basis)
    for request in (*switches, *features.finishing(optional)):
        operation = follow(context, request) or operation
    with console.err.status("") as status:
        outcome = await_answer(intent, asked, nomad, consul, _speaker(status), context.folder)
        if monitoring.SERVICE in asked and monitoring.is_deployed(consul):
            status.update("waiting for the monitoring stores")
            await_stores(consul)
        if cloud and (reduced or no_test_vm):
            _deploy_cloud.prepare_for_vms(context, _speaker(status))
        elif cloud:
            _deploy_cloud.boot_test_vm(context, _speaker(status))
    if lacks_k8s:
        _k8s_offer.offer(context)
    seconds = round(time.monotonic() - began, 1)
    view = _deploy_output.result(context, asked, intent, outcome, operation, seconds)
    if optional:
        view |= {"wished": [*optional, *asked], "changes": [*view["changes"], *more]}
    console.emit(
        view, output, lambda: _deploy_cloud.draw(context) if cloud else _deploy_output.draw(view)
    )


def _disks(wipe: Sequence[str]) -> dict[str, list[str]]:
    """Parse the `--wipe` values into the disks to erase on each host."""
    from bob.commands.disk import host_and_disk

    disks: dict[str, list[str]] = {}
    for host, disk in map(host_and_disk, wipe):
        disks.setdefault(host, []).append(disk)
    return disks


def _deploy_storage(
    cluster: str | None, disks: Mapping[str, list[str]], output: Format, *, yes: bool
) -> None:
    """Deploy Ceph. It is not a Nomad job, because it must be up before any job runs."""
    from bob.commands._operation import Options

    options = Options(cluster=cluster, yes=yes, output=output)
    question = "Deploy Ceph on the hosts' disks?"
    options.run(STORAGE, CEPH, params={"wipe": disks} if disks else {}, question=question)


def _entry_address(consul: Consul) -> str:
    """Choose the VIP: the first of the cluster's free addresses.

    Returns "" if a VIP is already configured, or no free address is known.
    """
    from bob.services.configuration.store import newest
    from bob.state.cluster_records import ClusterRecords

    free = ClusterRecords(consul).cluster().free_addresses
    chosen = "address" in newest(consul, KEEPALIVED).values
    return str(free.first) if free and not chosen else ""


def _registry_for(
    context: Context, found: Found, known: Catalogue, nomad: Nomad, consul: Consul, fleet: Fleet
) -> Intent | None:
    """Plan the deployment of the cluster's registry, if images must be pushed to it first.

    One responding instance is enough to skip this: the others may be on hosts that are down.
    """
    from bob.commands._registry import answering_registry
    from bob.services.deploy.intent import intend

    if not (found.here or found.nearly or found.missing) or answering_registry(context):
        return None
    intent = intend(known, (REGISTRY_SERVICE,), nomad, consul, fleet)
    return intent if intent.lines() else None


def _basis(consul: Consul, intent: Intent, found: Found) -> dict[str, Any]:
    """Return the release and host size parameters, if the services depend on them."""
    from bob.commands._registry import built_at
    from bob.services.release import STATEFUL, recorded

    services = [item.service for item in intent.items]
    basis: dict[str, Any] = {"size": intent.size.params()} if intent.size else {}
    if any(service.pull for service in services):
        basis["release"] = found.release
    if any(service.name in STATEFUL for service in services):
        known = recorded(consul)  # a rerun must produce an identical request
        basis["built"] = known.built if known else built_at(found) // DAY * DAY
    return basis


def _bring_up_registry(context: Context, intent: Intent) -> None:
    try:
        _have_it_run(context, REGISTRY_SERVICE, intent)
    except BobError as error:
        if "there is no service" not in error.message:
            raise
        raise UsageError(
            "the cluster runs an older version of Bob without a registry",
            cure="Upgrade the nodes first: bob upgrade -f cluster.yaml",
        ) from error


def _have_it_run(
    context: Context,
    target: str,
    intent: Intent,
    brought: Mapping[str, object] | None = None,
    missing: Mapping[str, str] | None = None,
    **basis: Any,
) -> str | None:
    """Run the `deploy` operation, and return its id, or None if there was nothing to do.

    Raises the operation's error, or `Unfinished` on Ctrl-C.
    """
    from bob.operations.record import Request

    missing = dict(missing or {})
    ready = {service: image for service, image in intent.images.items() if service not in missing}
    params: dict[str, Any] = {"images": ready, **basis}
    if missing:
        params["build"] = missing
    if brought:
        params["catalogue"] = dict(brought)
    return follow(context, Request("deploy", target, params))


def _speaker(status: Status) -> Callable[[str], None]:
    def say(text: str) -> None:
        logs.get().info("deploy", doing=text)
        status.update(text)

    return say
