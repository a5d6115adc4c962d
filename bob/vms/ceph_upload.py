"""The operator's direct upload to Ceph: streams a disk over SSH to `rbd import-diff` on a server.

Through Glance, a disk would be staged, converted and hashed at its full size (ADR 31).
"""

from __future__ import annotations

import struct
import subprocess
import tempfile
import threading
from collections.abc import Iterator
from contextlib import suppress
from typing import IO, Any

from openstack.exceptions import raise_from_response

from bob import units
from bob.clients import openssh
from bob.clients.ssh import logins
from bob.cloud.connection import service_token
from bob.cloud.defaults import Cloud
from bob.diskimages.disk import Disk
from bob.diskimages.reader import reading
from bob.errors import DeadlinePassed, Permanent
from bob.machine.caching import Say
from bob.machine.programs import NoProgram, attempt
from bob.services.catalogue import own_catalogue
from bob.services.configuration.store import reveal
from bob.state.operator_context import Context
from bob.waiting import Deadline

STALL_SECONDS, PROBE_SECONDS = 300.0, 20.0
PATCH = "application/openstack-images-v2.1-json-patch"
PROBE = """
import re
open("/etc/ceph/ceph.client.admin.keyring")
print(re.search(r"fsid = (\\S+)", open("/etc/ceph/ceph.conf").read())[1])
"""
# An interrupted stream lacks its end record, so the import fails and the image is removed.
IMPORT = """
import subprocess, sys
image, size = ARGS
def rbd(*words):
    done = subprocess.run(["rbd", *words], capture_output=True, text=True)
    return done.returncode and (done.stderr or "rbd failed")
if fault := rbd("create", "--size", f"{size}B", image):
    sys.exit(fault)
if fault := rbd("import-diff", "--no-progress", "--rbd-cache=false", "-", image):
    rbd("rm", image)
sys.exit(fault or rbd("snap", "protect", f"{image}@snap"))
"""
REMOVE = """
import subprocess
for words in (["snap", "unprotect", ARGS[0] + "@snap"], ["snap", "purge", *ARGS], ["rm", *ARGS]):
    subprocess.run(["rbd", *words])
"""


class Server:
    """A server that is reachable over SSH and has Ceph's admin key."""

    def __init__(self, context: Context, ssh: list[str], fsid: str) -> None:
        self._context, self._ssh, self._fsid = context, ssh, fsid

    @classmethod
    def find(cls, context: Context) -> Server | None:
        """Return the first usable server, or None if SSH fails or needs a prompt on all."""
        servers = {each.name for each in context.servers}
        for login in logins(context.inventory(), context.folder):
            if login.name in servers:
                ssh = openssh.ssh(
                    login, "-T", "-oBatchMode=yes", "-oCiphers=^aes128-gcm@openssh.com"
                )
                with suppress(DeadlinePassed, NoProgram):
                    found = attempt(*ssh, openssh.python_as_root(PROBE, ()), seconds=PROBE_SECONDS)
                    if found.code == 0:
                        return cls(context, ssh, found.output.split()[-1])
        return None

    def fill(self, cloud: Cloud, image: Any, disk: Disk, say: Say) -> None:
        """Upload a queued raw image's data, and register its location in Glance.

        Only a service may register a location, so this uses Glance's service token.
        """
        glance, name = own_catalogue().service("glance"), f"images/{image.id}"
        password = reveal(self._context.nomad().variables, glance, "service_password")
        self._send(openssh.python_as_root(IMPORT, (name, disk.size)), _diff(disk, say))
        location = {"url": f"rbd://{self._fsid}/{name}/snap", "metadata": {"store": "ceph"}}
        try:
            token = service_token(cloud, glance.name, password)
            raise_from_response(
                cloud.image.patch(
                    f"/images/{image.id}",
                    headers={"Content-Type": PATCH, "X-Service-Token": token},
                    json=[{"op": "add", "path": "/locations/-", "value": location}],
                )
            )
        except BaseException:
            attempt(*self._ssh, openssh.python_as_root(REMOVE, (name,)), seconds=STALL_SECONDS)
            raise

    def _send(self, command: str, stream: Iterator[bytes | memoryview]) -> None:
        stall = Deadline(STALL_SECONDS)
        with tempfile.TemporaryFile() as said:
            process = subprocess.Popen(
                [*self._ssh, command],
                stdin=subprocess.PIPE,
                stdout=said,
                stderr=said,
                start_new_session=True,
            )
            pipe: IO[bytes] = process.stdin  # type: ignore[assignment]
            threading.Thread(target=_watch, args=(process, stall), daemon=True).start()
            with suppress(BrokenPipeError), process:
                for data in stream:
                    pipe.write(data)
                    stall.renew()
            if process.wait():
                said.seek(0)
                reason = said.read().decode(errors="replace").strip()[-500:] or "it stalled"
                raise Permanent(f"the upload to Ceph failed: {reason}", cure="bob storage status")


def _watch(process: subprocess.Popen[bytes], stall: Deadline) -> None:
    """Kill the upload if it stalls: a full Ceph blocks writes without an error."""
    while process.poll() is None and not stall.passed():
        with suppress(subprocess.TimeoutExpired):
            process.wait(stall.left())
    process.kill()


def _diff(disk: Disk, say: Say) -> Iterator[bytes | memoryview]:
    """Encode a disk as an RBD v1 diff that ends in the snapshot Glance expects."""
    yield b"rbd diff v1\n" + struct.pack("<cI4scQ", b"t", 4, b"snap", b"s", disk.size)
    with reading(disk) as reader:
        for offset, data in reader.data():
            say(units.progress(f"uploading {disk.file.name}", offset, disk.size))
            yield struct.pack("<cQQ", b"w", offset, len(data)) if data else b""
            yield data
    yield b"e"
