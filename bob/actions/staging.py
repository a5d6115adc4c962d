"""Streams a browser's upload into a hidden Glance image, where it waits for its import."""

from __future__ import annotations

import time
import uuid
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, replace
from http import HTTPStatus

from bob import units
from bob.actions.model import Scene
from bob.actions.users import NotFound
from bob.census import projects
from bob.clients.connection import Stream
from bob.clients.consul import Consul
from bob.clients.openstack import IMAGE, VOLUME, Client
from bob.daemon import codec
from bob.errors import BobError, UsageError
from bob.identity import extension, grants
from bob.keys import DUE_UPLOADS
from bob.metering import budgets
from bob.storage import report

LARGEST, OF_A_PROJECT = 200 * 2**30, 5


@dataclass(frozen=True)
class Upload:
    """A staged file. `id` is its image's, and `at` a Unix time."""

    id: str
    name: str
    size: int
    project: str
    at: float
    complete: bool = False


def read_all(consul: Consul) -> list[Upload]:
    """List the staged files."""
    return list(codec.Shelf(Upload, DUE_UPLOADS).read(consul.kv.list(DUE_UPLOADS)).values())


def find(scene: Scene, ident: str) -> Upload:
    """Return a complete upload of the user's project, or raise `NotFound`."""
    for each in read_all(scene.consul):
        if each.id == ident and each.complete and scene.user.works_in(each.project):
            return each
    raise NotFound("there is no such upload", cure="Upload the file again.")


def check(scene: Scene, size: int) -> str:
    """Return the project for an upload of this size. Raises `BobError` if there is no room."""
    if not 0 < size <= LARGEST:
        cure = "Import larger files with bob vm import."
        raise UsageError(f"an upload has 1 byte to {units.binary(LARGEST)}", cure=cure)
    extension.require(scene.consul)
    if (ceph := report.of_view(scene.view())).at and 2 * size > ceph.free:
        raise UsageError("Ceph has no room for this file and its import")
    if scene.user.admin:
        return grants.admin_project(scene.api())
    budgets.check(scene.consul, project := scene.user.project)
    waiting = [each.size for each in read_all(scene.consul) if each.project == project]
    if len(waiting) >= OF_A_PROJECT:
        raise UsageError(f"the project has {OF_A_PROJECT} uploads that are not imported yet")
    where = {"volumes": VOLUME in scene.api().service_types()}
    department = scene.project(project).department_id
    quota = projects.quota(scene.api(), project, scene.vms(), department=department, **where)
    if 0 <= quota.limits["disk"] < quota.used["disk"] + (size + sum(waiting)) / 2**30:
        raise UsageError("the file does not fit into the project's disk quota")
    return project


def receive(scene: Scene, name: str, size: int, chunks: Iterable[bytes]) -> Upload:
    """Store a file. If that is interrupted, it is deleted at once, or later by the robot."""
    upload = Upload(str(uuid.uuid4()), name, size, check(scene, size), time.time())
    api, path = Client(scene.api().login, token=scene.api().token), f"/images/{upload.id}"
    new = {"id": upload.id, "name": f"upload of {name}", "owner": upload.project, "os_hidden": True}
    opaque = {"disk_format": "raw", "container_format": "compressed", "visibility": "private"}
    scene.consul.kv.put(DUE_UPLOADS + upload.id, codec.dump(upload))
    try:
        api.ask(IMAGE, "POST", "/images", new | opaque)
        api.ask(IMAGE, "PUT", f"{path}/file", Stream(size, iter(chunks)))
        upload = replace(upload, at=time.time(), complete=True)
        scene.consul.kv.put(DUE_UPLOADS + upload.id, codec.dump(upload))
    except BaseException:
        with suppress(BobError):
            discard(scene.consul, api, upload.id)
        raise
    return upload


def discard(consul: Consul, api: Client, ident: str) -> None:
    """Delete a staged file, unless its owner has protected or used it. Idempotent."""
    kept = HTTPStatus.NOT_FOUND, HTTPStatus.FORBIDDEN, HTTPStatus.CONFLICT
    api.ask(IMAGE, "DELETE", f"/images/{ident}", accept=kept)
    consul.kv.delete(DUE_UPLOADS + ident)
