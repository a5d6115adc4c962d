"""The cloud part of `bob deploy`: submit the operation, watch it and boot a test VM."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from typing import TYPE_CHECKING, Any

from bob import console
from bob.errors import BobError, Temporary, UsageError

if TYPE_CHECKING:
    from bob.clients.consul import Consul
    from bob.clients.ssh import Fleet
    from bob.cloud.plan import CloudPlan
    from bob.services.deploy.images import Found
    from bob.services.deploy.intent import Intent
    from bob.state.operator_context import Context

KIND = "deploy-cloud"
REGISTRY_SECONDS = 3600.0  # installing the registry's package may wait for the apt lock


def left_out(without: Sequence[str], *, reduced: bool) -> set[str]:
    """Return the services that these options leave out. Raises `UsageError`."""
    from bob.cloud.plan import HORIZON, OPTIONAL

    names = {name.strip() for each in without for name in each.split(",")}
    if wrong := sorted(names.difference(OPTIONAL)):
        raise UsageError(
            f"--without {wrong[0]!r} is not an optional service of the cloud",
            cure=f"Use one of: {', '.join(OPTIONAL)}.",
        )
    return names | ({HORIZON} if reduced else set())


def wants_ceph(consul: Consul) -> bool:
    """Return whether to deploy Ceph with the cloud: VMs that predate Ceph stay on local disks.

    Raises `UsageError` if the inventory has no addresses for VMs.
    """
    from bob.cloud.defaults import site_of
    from bob.cloud.plan import can_have_ceph, has_shared_storage
    from bob.keys import SERVICES
    from bob.state.cluster_records import ClusterRecords
    from bob.storage.placement import COPIES

    cluster = ClusterRecords(consul).cluster()
    site_of(cluster)
    if has_shared_storage(consul):
        return False
    if not (possible := can_have_ceph(cluster, new=not consul.kv.get(f"{SERVICES}compute"))):
        console.err.print(
            "[yellow]warning:[/] VM disks are local and are lost with their host: Ceph needs "
            f"`disks` in the inventory, on {COPIES} hosts or on a new cloud's only one. For a NAS, "
            "first: bob storage attach"
        )
    return possible


def check_disk_space(consul: Consul, fleet: Fleet, found: Found, accepted: Sequence[str]) -> None:
    """Raise `GuardRefused` if a host has too little disk space for a cloud.

    Skipped once a deployment has started, because it already occupies some of that space.
    """
    from bob.cloud import disk_space
    from bob.keys import ACTIVE, SERVICES
    from bob.operations.kind import refuse_guarded

    if not consul.kv.get(f"{SERVICES}nova") and not consul.kv.get(f"{ACTIVE}cloud"):
        refuse_guarded(disk_space.check(fleet, builds=bool(found.missing)), accepted)


def ceph_lines(wipe: Mapping[str, Sequence[str]]) -> list[str]:
    """Return the plan's lines about Ceph, including the disks to erase."""
    erased = [f"{host}: ERASE {disk}" for host, disks in wipe.items() for disk in disks]
    return ["ceph: use the empty disks listed in the inventory", *erased]


def plan_of(
    context: Context, asked: tuple[str, ...], intent: Intent, found: Found, **known: Any
) -> CloudPlan:
    """Build the cloud plan from the state of the hosts and registry. `known` sets more fields."""
    from bob.cloud.plan import COMPUTE, CloudPlan, lacks_ha_login
    from bob.services.catalogue import own_catalogue
    from bob.state.cluster_records import ClusterRecords, stored_catalogue

    consul = context.consul()
    upload = found.here | found.nearly
    build = upload | found.missing
    theirs = {*known["catalogue"], *(path.partition("/")[0] for path in stored_catalogue(consul))}
    return CloudPlan(
        services=asked,
        first=context.nomad().jobs.get(COMPUTE) is None
        and theirs.isdisjoint(own_catalogue().names()),
        packages=any(lack.packages for lack in intent.lacks.values()),
        ha_login=lacks_ha_login(context.management(), ClusterRecords(consul).cluster()),
        images={name: image for name, image in intent.images.items() if name not in build},
        build=build,
        upload=upload,
        **known,
    )


def run(context: Context, plan: CloudPlan, found: Found) -> str | None:
    """Start or resume the cloud deployment, and wait for it.

    Returns the operation's id, or None if there was nothing to do. Raises the operation's error, or
    `Unfinished` after Ctrl-C, in which case the robot continues.
    """
    from bob.cloud.upload import uploading
    from bob.commands._cloud import login
    from bob.commands._operation import record
    from bob.commands._watch import attend
    from bob.operations.record import Request
    from bob.operations.watch import failure
    from bob.vms.first_use import preparing

    begun = _unfinished(context)
    params = (begun if begun and plan.continues(begun) else plan).params()
    submitted = record(context, Request(KIND, context.cluster, params), yes=True, show=False)
    if isinstance(submitted, str):
        return None
    for warning in submitted.warnings:
        console.err.print(f"warning: {warning}", markup=False)
    operation = submitted.operation.id
    with ExitStack() as beside:
        if plan.upload:
            send = partial(_send, context, found)
            beside.enter_context(uploading(context.management(), operation, send))
        if params.get("first") and not plan.single:  # a reduced cloud gets its image on demand
            beside.enter_context(preparing(context, partial(login, context)))
        if error := failure(attend(context, operation)):
            raise _explained(context, operation, error)
        with console.err.status("finishing the image for VMs"):
            beside.close()
    return operation


def _unfinished(context: Context) -> CloudPlan | None:
    """Return the plan of the running or failed deployment, if any."""
    from bob.cloud.plan import CloudPlan
    from bob.operations.record import ConsulStore

    found = (each for each in ConsulStore(context.consul()).unfinished() if each.kind == KIND)
    return next((CloudPlan.model_validate(each.params) for each in found), None)


def _send(context: Context, found: Found, say: Callable[[str], None]) -> None:
    from bob.commands._registry import answering_registry, send_found
    from bob.waiting import wait_for

    def sent() -> bool:
        with suppress(Temporary):  # retry if the cluster is overloaded; the upload resumes
            if answering_registry(context):
                send_found(context, found, say)
                return True
        return False

    wait_for(sent, what="the registry has the images", deadline=REGISTRY_SECONDS, interval=1.0)


def _explained(context: Context, operation: str, error: BobError) -> BobError:
    """Return `error`, or an upgrade hint if the robot is too old to know the operation.

    In that case, also abort the operation to release its scopes.
    """
    from bob.operations.orders import Order, give
    from bob.operations.record import ConsulStore

    if "knows no operation" not in error.message:
        return error
    give(ConsulStore(context.requests()), operation, Order.ABORT, ())
    return UsageError(
        "the cluster runs an older version of Bob; nothing was changed",
        cure="Upgrade the nodes first: bob upgrade -f cluster.yaml",
    )


def boot_test_vm(context: Context, say: Callable[[str], None]) -> None:
    """Verify the cloud by booting a VM, logging in to it and deleting it."""
    from bob.commands._cloud import login
    from bob.vms.first_use import try_one

    seconds = try_one(context, partial(login, context), say)
    console.err.print(f"A test VM was booted, reached by SSH and deleted in {seconds:.0f} s.")


def prepare_for_vms(context: Context, say: Callable[[str], None]) -> None:
    """Run the setup of `boot_test_vm` without booting a VM."""
    from bob.commands._cloud import connect
    from bob.vms.first_use import prepare

    with connect(context, say=say) as session:
        prepare(context, session.cloud, say)


def draw(context: Context) -> None:
    """Print how to use the cloud."""
    from bob.cloud.plan import HORIZON
    from bob.services.specs import read_spec
    from bob.services.tls.endpoint import public_url

    entry = public_url(context.consul())
    console.out.print("[bold]The cloud is ready.[/]")
    console.out.print("Web console: bob ui")
    if read_spec(context.consul(), HORIZON):
        console.out.print(f"Horizon: {entry}/horizon/")
    console.out.print("  user admin, password:  bob config get keystone --reveal admin_password")
    console.out.print("  the CA for your browser:  bob certificate ca")
    console.out.print(f"Keystone endpoint: {entry}/keystone/v3")
    console.out.print('  log in with:  eval "$(bob shellenv --openstack)"')
    console.out.print("Alerts: bob alert add-target URL")
    console.out.print("Next: bob launch")
