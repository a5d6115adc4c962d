"""Copies a file or directory out of restored disks, by libguestfs on a server.

libguestfs mounts them in a small VM of its own, so no host's kernel parses a guest's data.
"""

from __future__ import annotations

import tempfile
from pathlib import Path, PurePosixPath

from bob.backups.processes import Command, Progress, Runner
from bob.backups.steps import SCRATCH
from bob.clients import openssh
from bob.clients.ssh import logins
from bob.errors import BobError, Permanent, UsageError
from bob.machine.programs import attempt
from bob.state.operator_context import Context

# It prints "d" and a tar archive, or "f" and the file.
EXTRACT = """
import os, subprocess, sys, guestfs
prefix, path, device = ARGS
images = [
    f"{pool}/{name}" for pool in ("vms", "volumes")
    for name in sorted(subprocess.check_output(["rbd", "ls", pool], text=True).split())
    if name.startswith(prefix)
]
guest = guestfs.GuestFS(python_return_dict=True)
try:
    guest.set_backend("direct")
    for image in images:
        guest.add_drive_opts(image, format="raw", protocol="rbd", username="admin")
    guest.launch()
    roots = [] if device else guest.inspect_os()
    mounts = guest.inspect_get_mountpoints(roots[0]) if roots else {"/": device}
    for place in sorted(mounts, key=len):
        try:
            guest.mount_ro(mounts[place], place)
        except RuntimeError:
            if place == "/" or f"{path}/".startswith(f"{place}/") or place.startswith(f"{path}/"):
                raise
    if roots and guest.inspect_get_type(roots[0]) == "windows":
        path = guest.case_sensitive_path(path)
    path = guest.realpath(path)
    if guest.is_dir(path):
        os.write(1, b"d\\n")
        guest.tar_out(path, "/dev/stdout")
    elif guest.is_file(path):
        os.write(1, b"f\\n")
        guest.download(path, "/dev/stdout")
    else:
        sys.exit("it is neither a file nor a directory")
except RuntimeError as error:
    known = guest.list_filesystems() if guest.is_ready() else ()
    sys.exit(" ".join(str(error).split()) + f". File systems: {', '.join(known) or 'none'}")
finally:
    guest.close()
    for image in images:
        subprocess.run(["rbd", "rm", "--no-progress", image], stdout=sys.stderr)
"""
RECEIVE = """read -r kind
if [ "$kind" = f ]; then exec cat >"$1"; fi
mkdir "$1" && exec tar --extract --ignore-zeros --no-same-owner --no-same-permissions -C "$1"
"""


def split(wanted: str) -> tuple[str, str]:
    """The file system and the path of "/dev/sdb1:/data" or "/etc". Raises `UsageError`."""
    device, _, path = wanted.partition(":") if wanted.startswith("/dev/") else ("", "", wanted)
    if not path.startswith("/") or PurePosixPath(path).name == "..":
        raise UsageError(f"--file {wanted!r} is not an absolute path", cure="Like: /etc/hosts")
    return device, str(PurePosixPath(path))


def destination(wanted: str, directory: Path) -> Path:
    """Nothing is overwritten. Raises `UsageError`."""
    place = directory / (PurePosixPath(split(wanted)[1]).name or "root")
    if not directory.is_dir():
        raise UsageError(f"{directory} is not a directory", cure="Create it first.")
    if place.exists() or place.is_symlink():
        raise UsageError(f"{place} already exists", cure="Choose another directory with --to.")
    return place


def server(context: Context) -> tuple[str, list[str]]:
    """The first one that answers: its name, and the command line to it."""
    for login in logins(context.inventory(), context.folder):
        ssh = openssh.ssh(login, "-T", "-oBatchMode=yes")
        is_server = login.name in (each.name for each in context.servers)
        if is_server and attempt(*ssh, "true", seconds=60.0).code == 0:
            return login.name, ssh
    raise Permanent("no server accepts SSH without a prompt", cure="Load your key with ssh-add.")


def extract(ssh: list[str], operation: str, wanted: str, place: Path, progress: Progress) -> None:
    """From the disks that an operation has restored, which are then deleted."""

    def explain(errors: str) -> BobError:
        cure = "For a file system outside the guest's fstab, write --file /dev/sdb1:/PATH."
        return Permanent(f"cannot restore {wanted}: {errors.strip().splitlines()[-1]}", cure=cure)

    device, path = split(wanted)
    remote = openssh.python_as_root(EXTRACT, (f"{SCRATCH}{operation}-", path, device))
    with tempfile.TemporaryDirectory(dir=place.parent, prefix=".bob-") as partial:
        copy = Path(partial, "copy").absolute()
        receive = Command(("sh", "-c", f"umask 077; {RECEIVE}", "sh", str(copy)))
        Runner().pipe(Command((*ssh, remote), explain), receive, progress)
        copy.rename(place)
