"""A project's NFS gateway. It runs only where the VIP is.

Ganesha needs Ceph, so it runs in the host's network, on a loopback address. Both replicas give it
the same host name: the new one thereby evicts the old one from CephFS, and finds its clients.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import socket
import struct
import time
from contextlib import suppress
from pathlib import Path

from sidecars.netns import nfs_config
from sidecars.netns.namespace import NICS, Namespace
from sidecars.netns.nfs_config import FIRST_UID, INSIDE, LOOPBACK, OWN_PORT, START_SECONDS
from sidecars.netns.program import Program, Resign
from sidecars.netns.records import MASTER, Assignment, Json
from sidecars.netns.units import Limits, Unit
from sidecars.runtime.files import write_if_changed
from sidecars.runtime.process import run

CEPH, MONITOR_PORT = Path("/etc/ceph/ceph.conf"), 3300
ANSWER_SECONDS, HUNG_SECONDS = 1.0, 15.0
NULL_CALL = struct.pack(">11I", 0x8000_0028, 1, 0, 2, 100003, 4, 0, 0, 0, 0, 0)
AS_NAMED = 'hostname "$0" && exec "$@"'


def _mon_host() -> str:
    return "".join(re.findall(r"(?m)^mon_host = (\S+)", CEPH.read_text())[:1])


def _reaches_ceph() -> bool:
    for each in re.findall(r"v2:([0-9.]+)", _mon_host()):
        with suppress(OSError), socket.create_connection((each, MONITOR_PORT), ANSWER_SECONDS):
            return True
    return False


def _status(file: Path) -> Json:
    """Ask a CephFS client for its state. The result is empty for any other socket."""
    with suppress(OSError, ValueError), socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(ANSWER_SECONDS)
        connection.connect(str(file))
        connection.sendall(b'{"prefix": "status"}\0')
        return dict(json.loads(connection.makefile("rb").read(65536)[4:]))
    return {}


class Nfs(Program):
    """A gateway's replica."""

    def __init__(self, namespace: Namespace, slice_: str, limits: Limits) -> None:
        super().__init__(namespace, slice_, limits)
        number = int((NICS / namespace.name / "ifindex").read_text())  # unique on this host
        self._address, self._uid = str(LOOPBACK[number]), FIRST_UID + number
        self._server, self._proxy = Unit(namespace, "ganesha"), Unit(namespace, "haproxy")
        self._home, self._good = namespace.directory / "nfs", time.monotonic()
        self._starting, self._reached = namespace.directory / "starting", float("-inf")

    @property
    def _serving(self) -> bool:
        return self._proxy.running and not self._starting.exists()

    def apply(self, wanted: Assignment) -> None:
        config, owner = wanted.group.config, (0, self._uid)
        if not shutil.which("ganesha.nfsd"):
            raise OSError("nfs-ganesha is not installed: bob deploy ceph")
        self._home.mkdir(exist_ok=True)
        self._home.chmod(0o755)
        if write_if_changed(self._home / "key", config["key"], 0o640, owner):
            self._stop()
        file = self._home / "ceph.conf"
        write_if_changed(file, nfs_config.ceph(_mon_host()), 0o640, owner)
        text = nfs_config.ganesha(config, self._address)
        if write_if_changed(self._home / "ganesha.conf", text, 0o640, owner):
            self._server.signal("HUP") if self._serving else self._server.stop()
        if write_if_changed(self.namespace.directory / "clients", nfs_config.clients(config)):
            self._proxy.stop()  # this also disconnects an address that has left the project

    def check(self) -> dict[str, bool]:
        return {}

    def follow(self, wanted: Assignment, role: str) -> dict[str, bool]:
        now, exports = time.monotonic(), wanted.group.config["exports"]
        if role != MASTER:
            if self._server.running:
                self._stop()
            self._good = now
            return {}
        if not self._server.running:
            self._start_server(wanted)
            self._start_proxy(wanted)
        paths = self._mounted()
        health = {ident: each["path"] in paths for ident, each in exports.items()}
        if paths and all(health.values()):
            self._good = now
            # Only now: a client would get ESTALE for an export that is not there yet.
            if self._starting.exists():
                self._guard(serving=True)
                self._starting.unlink()
            if not self._proxy.running or not self._proxy_answers():
                self._start_proxy(wanted)
        elif now - self._good > (HUNG_SECONDS if self._serving and not paths else START_SECONDS):
            self._stop()
            self._good = now
            raise Resign(f"Ganesha does not serve all shares: journalctl -u {self._server.name}")
        return health if self._serving else dict.fromkeys(health, False)

    def _mounted(self) -> set[str]:
        """Return the paths that Ganesha serves; none if it hangs or is cut off from Ceph."""
        try:
            own = self._address
            with socket.create_connection((own, OWN_PORT), ANSWER_SECONDS, (own, 0)) as server:
                server.sendall(NULL_CALL)
                server.recv(64)
        except OSError:
            return set()
        if time.monotonic() - self._reached > HUNG_SECONDS / 3:
            if not _reaches_ceph():
                return set()
            self._reached = time.monotonic()
        found = [_status(each) for each in self._home.glob("run/*.asok")]
        if any(each.get("blocklisted") for each in found):
            self._stop()
            raise Resign("Ceph has evicted Ganesha")
        return {each["metadata"].get("root") for each in found if each.get("inode_count")}

    def _proxy_answers(self) -> bool:
        with suppress(OSError), socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(3 * ANSWER_SECONDS)
            connection.connect(str(self.namespace.directory / "haproxy.sock"))
            connection.sendall(b"show version\n")
            return bool(connection.recv(64))
        return False

    def _stop(self) -> None:
        self._proxy.stop()
        self._server.stop()

    def _guard(self, *, serving: bool) -> None:
        file = self.namespace.directory / "host.nft"
        file.write_text(nfs_config.guard(self._address, serving=serving))
        run("nft", "-f", str(file))

    def _start_server(self, wanted: Assignment) -> None:
        self._proxy.stop()
        self.apply(wanted)  # the monitors may have moved
        self._starting.touch()
        self._guard(serving=False)
        shutil.rmtree(own := self._home / "run", ignore_errors=True)
        own.mkdir(mode=0o700)
        os.chown(own, self._uid, self._uid)
        self._server.start(
            [
                "unshare", "--uts", "sh", "-c", AS_NAMED.replace("$", "$$"),
                wanted.group.config["user"], "setpriv", f"--reuid={self._uid}",
                f"--regid={self._uid}", "--clear-groups", "ganesha.nfsd", "-F", "-LSTDOUT",
                f"-f{INSIDE}/ganesha.conf", f"-p{INSIDE}/run/pid",
            ],
            "Restart=no",
            "KillSignal=SIGKILL",  # an orderly exit would answer the last requests with errors
            "Environment=CEPH_USE_RANDOM_NONCE=1 MALLOC_ARENA_MAX=2",
            "SyslogIdentifier=ganesha",
            "TasksMax=2048",
            f"BindPaths={self._home}:{INSIDE}",
            f"Slice={self.slice}",
            inside=False,
        )  # fmt: skip

    def _start_proxy(self, wanted: Assignment) -> None:
        file = self.namespace.directory / "haproxy.cfg"
        file.write_text(nfs_config.proxy(self.namespace, wanted.group.vip, self._address))
        self._proxy.start(
            ["haproxy", "-db", "-f", str(file)],
            "Restart=no",
            "KillSignal=SIGKILL",
            f"BindsTo={self._server.name}",
            f"After={self._server.name}",
            f"Slice={self.slice}",
            inside=False,
        )
