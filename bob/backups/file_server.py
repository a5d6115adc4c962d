"""Serves the files on a backup's restored disks over a Unix socket, to root and the web console.

Usage: `python -m bob.backups.file_server SUBJECT BACKUP OPERATION DISK...`

libguestfs mounts the disks in its own small VM, so the host kernel never parses guest data. A disk
is an RBD image or a qcow2 file. The server exits after an idle timeout. Clients may use the id of
the operation that opened the backup in place of the subject and backup ids.
"""

from __future__ import annotations

import json
import os
import socket
import stat
import struct
import sys
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Any

from bob.backups.browsing import FRAME, SECONDS, socket_of
from bob.backups.debian import debian_module
from bob.daemon.parts import tell_ready

IDLE_SECONDS, MOST_ENTRIES, CHUNK = 900.0, 5000, 2**20
WEB_HOME = Path("/run/bob-web")  # owned by the console's dynamic user
KINDS = {stat.S_IFDIR: "directory", stat.S_IFREG: "file", stat.S_IFLNK: "link"}


class Files:
    """Read-only access to the file systems on a set of disks. Methods raise `RuntimeError`."""

    def __init__(self, disks: Sequence[str]) -> None:
        self._guest = guest = debian_module("guestfs").GuestFS(python_return_dict=True)
        guest.set_backend("direct")
        for each in disks:
            remote = {"format": "raw", "protocol": "rbd", "username": "admin"}
            guest.add_drive_opts(each, **({"format": "qcow2"} if each[0] == "/" else remote))
        guest.launch()
        self._root = next(iter(guest.inspect_os()), "")
        known = guest.list_filesystems().items()
        self.devices = [name for name, kind in known if kind not in ("swap", "unknown")]
        self._mounted: str | None = None
        self._failed: dict[str, str] = {}

    def find(self, device: str, path: str) -> str:
        """Mount a file system, or the guest's own tree for "", and resolve a path in it."""
        guest = self._guest
        if not (device in self.devices or (self._root and not device)):
            raise RuntimeError(f"there is no file system {device or 'with an operating system'}")
        if device != self._mounted:
            guest.umount_all()
            mounts = {"/": device} if device else guest.inspect_get_mountpoints(self._root)
            self._mounted, self._failed = device, {}
            for place in sorted(mounts, key=len):
                try:
                    guest.mount_ro(mounts[place], place)
                except RuntimeError as error:
                    self._failed[place] = str(error)
        if not device and guest.inspect_get_type(self._root) == "windows":
            path = guest.case_sensitive_path(path)
        self.require(path, below=False)
        return str(guest.realpath(path))

    def require(self, path: str, *, below: bool) -> None:
        """Raise if `path` is inside a failed mount or, with `below`, contains one."""
        for place, error in self._failed.items():
            if Path(path).is_relative_to(place) or (below and Path(place).is_relative_to(path)):
                raise RuntimeError(error)

    def entries(self, path: str) -> dict[str, Any]:
        """List a directory. `more` is the number of omitted entries."""
        names = sorted(self._guest.ls(path))
        shown = names[:MOST_ENTRIES]
        entries = [
            {
                "name": name,
                "kind": KINDS.get(stat.S_IFMT(each["st_mode"]), "other"),
                "size": each["st_size"],
                "changed": each["st_mtime_sec"],
            }
            for name, each in zip(shown, self._guest.lstatnslist(path, shown), strict=True)
        ]
        return {"entries": entries, "more": len(names) - len(shown)}

    def reader(self, path: str) -> tuple[bool, Callable[[str], None]]:
        """Return whether `path` is a directory, and a function that writes it to a file."""
        self.require(path, below=True)
        if not ((is_directory := self._guest.is_dir(path)) or self._guest.is_file(path)):
            raise RuntimeError("it is neither a file nor a directory")
        write = self._guest.tar_out if is_directory else self._guest.download
        return bool(is_directory), lambda file: write(path, file)


def _send(connection: socket.socket, answer: object) -> None:
    connection.sendall(json.dumps(answer).encode() + b"\n")


def _stream(connection: socket.socket, write: Callable[[str], None]) -> None:
    """Send the output of `write` as frames, with an end marker only if it succeeds."""
    inlet, outlet = os.pipe()
    with ThreadPoolExecutor(1) as thread, os.fdopen(inlet, "rb") as source:
        written = thread.submit(write, f"/dev/fd/{outlet}")
        written.add_done_callback(lambda _: os.close(outlet))
        while piece := source.read(CHUNK):
            connection.sendall(FRAME.pack(len(piece)) + piece)
        if not written.exception():
            connection.sendall(FRAME.pack(0))


def _answer(files: Files, connection: socket.socket, request: dict[str, str]) -> None:
    devices = {"devices": files.devices}
    try:
        if request["verb"] == "devices":
            _send(connection, devices)
        elif request["verb"] == "list":
            path = files.find(request["device"], request["path"])
            _send(connection, files.entries(path) | devices)
        else:
            is_directory, write = files.reader(files.find(request["device"], request["path"]))
            _send(connection, {"directory": is_directory})
            _stream(connection, write)
    except (RuntimeError, ValueError, TypeError) as error:
        known = ", ".join(files.devices) or "none"
        _send(connection, {"error": f"{' '.join(str(error).split())}. File systems: {known}"})


def _is_trusted(connection: socket.socket) -> bool:
    peer = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, struct.calcsize("3i"))
    user = struct.unpack("3i", peer)[1]
    return bool(user == 0 or (WEB_HOME.exists() and user == WEB_HOME.stat().st_uid))


def serve(files: Files, listener: socket.socket, *ids: str) -> None:
    """Serve one request at a time until a close request or the idle timeout."""
    listener.settimeout(IDLE_SECONDS)
    with suppress(TimeoutError):
        while True:
            with (connection := listener.accept()[0]), suppress(OSError, ValueError):
                connection.settimeout(SECONDS)
                if not _is_trusted(connection):
                    continue
                with connection.makefile("rb") as source:
                    request = json.loads(source.readline(2**16))
                if request["backup"] in ids and request["verb"] == "close":
                    return
                if request["backup"] in ids:
                    _answer(files, connection, request)


def main(subject: str, backup: str, operation: str, *disks: str) -> None:
    """Open the disks, bind the socket and serve requests."""
    files, place = Files(disks), socket_of(subject)
    place.parent.mkdir(exist_ok=True)
    place.unlink(missing_ok=True)
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(place))
        place.chmod(0o666)
        socket_of(operation).symlink_to(place.name)
        listener.listen()
        tell_ready()
        serve(files, listener, backup, operation)


if __name__ == "__main__":
    main(*sys.argv[1:])
