"""Imports an uploaded file, as an unprivileged service that has only its user's token.

Anyone with a login can upload, and QEMU's and the archives' parsers must not see that as root.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from bob.actions import confined
from bob.actions.calling import RunWorker
from bob.diskimages import hardware, sources
from bob.diskimages.files import CHUNK, Workspace
from bob.errors import Permanent
from bob.vms import images, importing
from bob.vms.session import Session


def run(login: Mapping[str, str], arguments: Mapping[str, Any], *, on_ceph: bool) -> None:
    """Run the service until it ends. Raises `Permanent`."""
    confined.run(__name__, login, {**arguments, "on_ceph": on_ceph}, RunWorker.timeout)


def _import(session: Session, work: Workspace, given: Mapping[str, Any]) -> None:
    glance = session.cloud.image
    staged = glance.get_image(given["upload"])
    if work.room < 3 * staged.size:
        cure = "Import it from a workstation: bob vm import"
        raise Permanent("the server's system disk has no room to unpack this file", cure=cure)
    data = glance.get(f"/images/{staged.id}/file", stream=True, raise_exc=True).iter_content(CHUNK)
    file = work.save(given["file"], data, staged.size, "fetching")
    if file.size != staged.size:
        raise Permanent("Glance sent only a part of the file", cure="Upload it again.")
    path = str(file.path.rename(file.path.with_name(file.name)))
    chosen = hardware.Choices(given["firmware"])
    glance.delete_image(staged)  # else it would count towards the quota twice
    if given["vm"] is None:
        images.add(session, images.examine(path, "", chosen, work), given["name"], "", work)
        session.say(f"the image {given['name']} is ready")
    else:
        settings = importing.Settings(chosen, name=given["name"], **given["vm"])
        vm, _ = importing.create(session, sources.read([path], work), settings, work)
        session.say(f"{vm.name} is running at {vm.address or 'a DHCP address'}")


def main() -> None:
    """Import the upload that is described on stdin."""
    with confined.serving() as service:
        _import(*service)


if __name__ == "__main__":
    main()
