"""Forwards a host's libvirt and Docker sockets, and one directory, to the workstation.

Each connection is an SSH session to a relay that runs as root. Unlike `ssh -L`, this also works for
a sudo user and where sshd forbids forwarding.
"""

from __future__ import annotations

import os
import shutil
import socket
import socketserver
import subprocess
import tempfile
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from bob.errors import Permanent, PreflightRefused
from bob.support.remote import Connection
from bob.waiting import wait_for

SECONDS = 30.0
SOCKETS = {
    "LIBVIRT_DEFAULT_URI": ("/run/libvirt/libvirt-sock", "qemu+unix:///system?socket="),
    "DOCKER_HOST": ("/run/docker.sock", "unix://"),
}
RELAY = """
import os, socket, sys, threading
server = socket.socket(socket.AF_UNIX)
if code := server.connect_ex(ARGS[0]):
    sys.exit(f"{socket.gethostname()}: {ARGS[0]}: {os.strerror(code)}")
def send():
    while data := os.read(0, 2**18):
        server.sendall(data)
    server.shutdown(socket.SHUT_WR)
threading.excepthook = sys.excepthook = lambda *_: os._exit(1)
threading.Thread(target=send, daemon=True).start()
while data := server.recv(2**18):
    sys.stdout.buffer.write(data)
    sys.stdout.buffer.flush()
"""
SFTP = 'import os; os.execv("/usr/lib/openssh/sftp-server", ["sftp-server"])'
HOLD = "import sys; sys.stdin.read()"


@contextmanager
def forwarded(
    connection: Connection, directory: str
) -> Iterator[tuple[dict[str, str], subprocess.Popen[bytes]]]:
    """Forward the sockets and, if given, mount `directory`.

    Yields the environment variables for local programs, and a process that exits when the
    connection is lost.
    """
    with ExitStack() as stack:
        hold = subprocess.Popen(
            connection.python(HOLD), stdin=subprocess.PIPE, start_new_session=True
        )
        stack.enter_context(hold)
        stack.callback(hold.terminate)
        variables = {
            name: f"{prefix}{stack.enter_context(_socket(connection, remote))}"
            for name, (remote, prefix) in SOCKETS.items()
        }
        if directory:
            variables["BOB_DIR"] = str(stack.enter_context(_mounted(connection, directory)))
        yield variables, hold


@contextmanager
def _socket(connection: Connection, remote: str) -> Iterator[Path]:
    class Relay(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            argv = connection.python(RELAY, remote)
            subprocess.call(argv, stdin=self.request, stdout=self.request, start_new_session=True)

    class Server(socketserver.ThreadingUnixStreamServer):
        daemon_threads, request_queue_size = True, 128

    path = connection.directory / Path(remote).name
    with Server(str(path), Relay) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield path
        finally:
            server.shutdown()


@contextmanager
def _mounted(connection: Connection, directory: str) -> Iterator[Path]:
    """Mount a host's directory with sshfs, and yield the mount point.

    The mount point is never removed recursively: that could delete the host's files.
    """
    if not shutil.which("sshfs"):
        raise PreflightRefused("--dir needs sshfs on this machine", cure="apt-get install sshfs")
    point = Path(tempfile.mkdtemp(prefix=f"bob-{connection.login.name}-"))
    sshfs = ["sshfs", "-f", "-o", "passive,dir_cache=no", f":{directory}", str(point)]
    started = []
    for end, argv in zip(socket.socketpair(), (sshfs, connection.python(SFTP)), strict=True):
        with end:
            number = end.fileno()
            started.append(
                subprocess.Popen(argv, stdin=number, stdout=number, start_new_session=True)
            )

    def ready() -> bool:
        if started[0].poll() is not None:
            raise Permanent(
                f"cannot mount {directory} of {connection.login.name}",
                cure="Check that it exists there, and that this machine has FUSE.",
            )
        return os.path.ismount(point)

    try:
        wait_for(ready, what=f"{directory} mounted", deadline=SECONDS)
        yield point
    finally:
        for process in started:  # sshfs unmounts on exit
            process.terminate()
            with suppress(subprocess.TimeoutExpired):
                process.wait(SECONDS)
        with suppress(OSError):
            point.rmdir()
