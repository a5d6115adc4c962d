"""`bob upgrade cloud`: find the new images, show the plan, and request the operation."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from bob import console, releases
from bob.commands._cluster import catalogue_of, load_context
from bob.commands._registry import answering_registry, built_at, find_images, planned, send_found
from bob.errors import UsageError

if TYPE_CHECKING:
    from bob.cloud.upgrade.plan import UpgradePlan
    from bob.commands._operation import Options
    from bob.services.catalogue import Service
    from bob.services.deploy.images import Found
    from bob.state.operator_context import Context

KIND = "upgrade-cloud"


def run(options: Options, *, patches: bool, build: bool, given: Mapping[str, str]) -> None:
    """Start or resume a cloud upgrade. With `patches`, stay on the current release."""
    context = load_context(options.cluster)
    uploads: Sequence[Found] = ()
    plan = _unfinished(context)
    if plan is None:
        plan, uploads = _plan(context, patches=patches, build=build, given=given)
        _show(context, plan, uploads)

    def upload() -> None:
        with console.err.status("") as status:
            for found in uploads:
                send_found(context, found, status.update)

    replace(options, cluster=context.cluster).run(
        KIND,
        context.cluster,
        params=plan.params(),
        prepare=upload if uploads else None,
        question=f"Upgrade the cloud of {context.cluster}?",
    )
    if not plan.patches:
        console.err.print(
            "Older backups hold the old release. Take new ones: bob backup, bob db backup"
        )


def _unfinished(context: Context) -> UpgradePlan | None:
    from bob.cloud.upgrade.plan import UpgradePlan
    from bob.operations.record import ConsulStore

    found = (each for each in ConsulStore(context.consul()).unfinished() if each.kind == KIND)
    return next((UpgradePlan.model_validate(each.params) for each in found), None)


def _plan(
    context: Context, *, patches: bool, build: bool, given: Mapping[str, str]
) -> tuple[UpgradePlan, Sequence[Found]]:
    """Return the upgrade plan, and the images that the workstation must upload first."""
    from bob.cloud.upgrade.plan import UpgradePlan
    from bob.services.release import recorded

    record = recorded(context.consul())
    if record is None:
        raise UsageError(f"{context.cluster} has no cloud", cure="Deploy one: bob deploy cloud")
    source = releases.named(record.name)
    target = source.upgrade.to if source.upgrade and not patches else source.name
    registry = context.inventory().registry
    services = _services(context, given, moves=target != source.name)
    plan = UpgradePlan(source=source.name, release=target)
    if plan.patches and build and not registry:
        recipes = {each.name: str(each.pull) for each in services if each.name not in given}
        return plan.model_copy(update={"images": {**given}, "build": recipes, "fresh": True}), ()

    found = find_images(context, services, registry, given, lost=True, release=target)
    names = [releases.migration_recipe(version) for version in plan.hops]
    throw_away = [services[0].model_copy(update={"name": name, "pull": name}) for name in names]
    hops = find_images(context, throw_away, registry, {}, lost=True, release=source.name)
    for each in (found, hops):
        _refuse_unbuilt(context, each, build=build)
    later = found.nearly | found.missing
    fields = {
        "images": {name: image for name, image in planned(found).items() if name not in later},
        "build": later,
        "hop_images": hops.ready,
        "built": built_at(found),
    }
    uploads = [each for each in (found, hops) if each.here or each.nearly]
    return plan.model_copy(update=fields), uploads


def _services(context: Context, given: Mapping[str, str], *, moves: bool) -> list[Service]:
    """Return the deployed services that run Bob's images or are given one with `--image`."""
    from bob.images.recipes import Recipes
    from bob.services.deploy.images import NAMESPACE
    from bob.services.specs import read_specs

    catalogue, recipes = catalogue_of(context.consul()), Recipes().names()
    specs = read_specs(context.consul())
    deployed = [
        catalogue.service(name).running(specs[name].image)
        for name in sorted(specs)
        if name in catalogue.names()
    ]
    if unknown := sorted({*given} - {each.name for each in deployed if each.pull}):
        raise UsageError(f"--image: no deployed service {unknown[0]!r} pulls an image")
    pulling = [each for each in deployed if each.pull in recipes or each.name in given]
    foreign = [
        each.name
        for each in pulling
        if each.name not in given
        and f"/{NAMESPACE}/{each.pull}@" not in str(specs[each.name].image)
    ]
    if foreign and moves:
        raise UsageError(
            f"{', '.join(foreign)} run images that are not Bob's",
            cure="Name the new image of each with --image SERVICE=REFERENCE.",
        )
    found = [each for each in pulling if each.name not in foreign]
    if not found:
        raise UsageError("no deployed service runs an image of Bob", cure="See: bob service ls")
    return found


def _refuse_unbuilt(context: Context, found: Found, *, build: bool) -> None:
    """Raise `UsageError` if missing images cannot be built and pushed to the cluster's registry."""
    lacking = sorted({*(found.nearly | found.missing | found.here).values()})
    if lacking and not (build and answering_registry(context)):
        words = f"--release {found.release} {' '.join(lacking)}"
        raise UsageError(
            f"the registry lacks these images of {found.release}: {', '.join(lacking)}",
            cure=f"bob images build {words}; bob images push {words}",
        )


def _show(context: Context, plan: UpgradePlan, uploads: Sequence[Found]) -> None:
    from bob.services.configuration.store import newest

    source, target = releases.named(plan.source), releases.named(plan.release)
    if plan.patches:
        what = "rebuilt from current packages" if plan.fresh else "as the registry has them"
        lines = [f"{source.title}: new images, {what}. The APIs stay up."]
    else:
        lines = [f"{source.title} to {target.title}, through {' and '.join(plan.hops) or 'none'}."]
    lines.append(f"Services: {', '.join(plan.services)}")
    if sent := sorted({name for each in uploads for name in (each.here | each.nearly).values()}):
        lines.append(f"Uploaded from this workstation: {', '.join(sent)}")
    if not plan.patches:
        lines += (
            f"warning: check that your own {file} of {name} works with {target.title}"
            for name in plan.services
            for file in newest(context.consul(), name).texts
        )
    for line in lines:
        console.err.print(line, markup=False)
