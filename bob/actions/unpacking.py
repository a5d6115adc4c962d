"""Imports an uploaded file, as an unprivileged service that has only its user's token.

Anyone with a login can upload, and QEMU's and the archives' parsers must not see that as root.
"""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from bob.actions import child
from bob.actions.calling import RunWorker
from bob.cloud.connection import connected
from bob.diskimages import hardware, sources
from bob.diskimages.files import CHUNK, Workspace
from bob.errors import Permanent
from bob.provision.agents import BIN_DIR, BOB_UNIT
from bob.vms import images, importing
from bob.vms.session import Session

SCRATCH = Path("/var/tmp")  # noqa: S108 - private to the service, and deleted with it
LARGEST, KEEP_FREE = 2**41, 0.15  # Consul and MariaDB may be on the same disk
CONFINEMENT = (
    "DynamicUser=yes",
    "PrivateTmp=yes",
    "PrivateDevices=yes",
    "ProtectHome=yes",
    "CapabilityBoundingSet=",
    "MemoryMax=2G",
    "CPUWeight=20",
    "IOWeight=20",
    f"RuntimeMaxSec={RunWorker.timeout:.0f}",
    f"Environment=HOME={SCRATCH}",
)


def run(login: Mapping[str, str], arguments: Mapping[str, Any], *, on_ceph: bool) -> None:
    """Run the service until it ends, or the caller's own unit does. Raises `Permanent`."""
    own = re.findall(r"[^/]+\.scope$", Path("/proc/self/cgroup").read_text(), re.MULTILINE)[-1]
    properties = (f"--property={each}" for each in (*CONFINEMENT, f"BindsTo={own}", f"After={own}"))
    ca = Path(login["cacert"]).read_text() if "cacert" in login else ""
    ended = subprocess.run(
        (
            "systemd-run",
            "--quiet",
            "--collect",
            "--pipe",
            "--wait",
            *properties,
            BIN_DIR / BOB_UNIT,
            "--part",
            __name__,
        ),
        input=json.dumps({"login": login, "ca": ca, "on_ceph": on_ceph, **arguments}),
        stderr=subprocess.PIPE,
        text=True,
        timeout=RunWorker.timeout,
    )
    if ended.returncode:
        raise Permanent(ended.stderr.strip().rpartition("\n")[2] or "the import was killed")


def _import(session: Session, given: Mapping[str, Any]) -> None:
    glance, disk = session.cloud.image, shutil.disk_usage(SCRATCH)
    staged, reserve = glance.get_image(given["upload"]), int((disk.used + disk.free) * KEEP_FREE)
    if disk.free - 3 * staged.size < reserve:
        cure = "Import it from a workstation: bob vm import"
        raise Permanent("the server's system disk has no room to unpack this file", cure=cure)
    work = Workspace(SCRATCH, LARGEST, session.say, reserve)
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
    given = json.load(sys.stdin)
    if given["ca"]:
        (SCRATCH / "ca.pem").write_text(given["ca"])
        given["login"]["cacert"] = str(SCRATCH / "ca.pem")
    with child.reporting() as say, connected(given["login"]) as cloud:
        _import(
            Session(cloud, None, say, lambda text: say(f"warning: {text}"), given["on_ceph"]), given
        )


if __name__ == "__main__":
    main()
