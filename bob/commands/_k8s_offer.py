"""Offers a version of Kubernetes to the projects, with images built on the workstation."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

from bob import console
from bob.commands._cloud import connect, spinner
from bob.errors import PreflightRefused, UsageError
from bob.keys import K8S_RELEASES

if TYPE_CHECKING:
    from bob.clients.consul import Consul
    from bob.cloud.defaults import Cloud
    from bob.state.operator_context import Context

BUILD = "bob_k8s_build"  # a property of the workers' images


def is_missing(consul: Consul) -> bool:
    """Return whether no version is on offer. Raises `PreflightRefused` if none can be built."""
    from bob.cloud import guest

    if consul.kv.keys(K8S_RELEASES):
        return False
    guest.check()
    return True


def offer(context: Context, version: str = "", mirror: str = "", *, fresh: bool = False) -> str:
    """Build and upload the images of a version, and return that. Safe to rerun."""
    from bob.cloud import defaults, guest
    from bob.commands import _registry
    from bob.project_services import features
    from bob.project_services.k8s import building, jobs, records, rules
    from bob.toolchain import kubernetes, tools

    consul, inventory = context.management(), context.inventory()
    is_sandbox = inventory.versions.consul == tools.SANDBOX_CONSUL
    rules.check_version(
        version := version.removeprefix("v")
        or (kubernetes.SANDBOX if is_sandbox else kubernetes.DEFAULT)
    )
    if features.LB not in features.deployed(consul):
        raise UsageError("Kubernetes needs load balancers", cure="First: bob deploy lb")
    with spinner() as say:
        recipes, disk = building.build(version, say, mirror, fresh=fresh)
        if inventory.registry:
            from bob.images import pushing, registry

            (pushed,) = pushing.push(
                recipes, [recipes.top], registry.Registry(inventory.registry), say
            )
        else:
            (pushed,) = _registry.send(context, recipes, [recipes.top], say)
        say("unpacking the control plane's image on the hosts")
        jobs.pull(context.nomad(), pushed.pinned)
        with connect(context, writes=True, say=say) as session:
            cloud, build = session.cloud, disk.parent.name
            if not (ident := _disks(cloud).get(build)):
                own = {BUILD: build, "os_distro": "kubernetes", "hw_watchdog_action": "reset"}
                ident = defaults.send_image(
                    cloud, disk, f"k8s-worker-{version}", guest.PROPERTIES | own, say
                ).id
            cloud.image.update_image(ident, is_hidden=True, backup="off")
            consul.kv.put(
                K8S_RELEASES + version, records.Release(version, pushed.pinned, ident).dump()
            )
            _prune(cloud, consul)
    return version


def withdraw(context: Context, version: str = "", *, yes: bool) -> None:
    """Stop offering one version, or all. Raises `PreflightRefused` while a cluster runs it."""
    from bob.project_services.k8s import records, rules

    consul = context.management()
    offered = records.releases(consul)
    gone = {
        each.version for each in ([rules.choose_release(offered, version)] if version else offered)
    }
    if count := sum(each.release.version in gone for each in records.specs(consul)):
        raise PreflightRefused(f"{count} clusters run it", cure="See: bob k8s ls")
    console.confirm(f"Stop offering Kubernetes {', '.join(sorted(gone))}?", yes=yes or not gone)
    for each in gone:
        consul.kv.delete(K8S_RELEASES + each)
    with connect(context) as session:
        _prune(session.cloud, consul)


def _disks(cloud: Cloud) -> dict[str, str]:
    """Return the ids of the workers' images by their build."""
    found = (
        cloud.image.images(owner=cloud.current_project_id, status="active", is_hidden=e)
        for e in (False, True)
    )
    own = (each for images in found for each in images if not each.instance_uuid)
    return {each.properties[BUILD]: each.id for each in own if BUILD in each.properties}


def _prune(cloud: Cloud, consul: Consul) -> None:
    from openstack.exceptions import ConflictException

    from bob.project_services.k8s import records

    used = {each.disk for each in records.releases(consul)}
    for each in records.clusters(consul):
        used |= {each.spec.release.disk, each.state.disk, *(e.disk for e in each.state.workers)}
    for ident in {*_disks(cloud).values()} - used:
        with suppress(ConflictException):  # a disk is still a clone of it
            cloud.image.delete_image(ident)
