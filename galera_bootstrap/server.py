"""Process control and status queries for this node's MariaDB server."""

from __future__ import annotations

import contextlib
import os
import select
import signal
import subprocess
import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from galera_bootstrap import facts
from galera_bootstrap.facts import Data, NodeFacts, Position, Server
from galera_bootstrap.files import PROGRAM, Files
from sidecars.runtime.log import LOG

PIECE_BYTES = 1 << 16
STOP_SECONDS = 50  # below Nomad's kill timeout
STATUS_SECONDS = 3.0
LOST_SECONDS = 60.0  # a server that is disconnected for this long never reconnects

# Defaults that changed in MariaDB 11: OpenStack does not retry on error 1020, and a foreign key
# needs the collation of the tables that 10.11 created.
COMPATIBLE = (
    "--loose-innodb-snapshot-isolation=OFF",
    "--loose-character-set-collations=utf8mb3=utf8mb3_general_ci,utf8mb4=utf8mb4_general_ci",
)

_STATUS = """\
SELECT variable_name, variable_value FROM information_schema.global_status WHERE variable_name IN (
'wsrep_cluster_status', 'wsrep_local_state_comment', 'wsrep_ready', 'wsrep_connected',
'wsrep_cluster_state_uuid', 'wsrep_last_committed', 'wsrep_incoming_addresses',
'wsrep_local_recv_queue', 'wsrep_cluster_size', 'wsrep_flow_control_sent', 'threads_connected',
'questions')
UNION SELECT 'read_only', @@global.read_only UNION SELECT 'version', @@version"""
_METRICS = {
    "wsrep_cluster_size": "cluster_size",
    "wsrep_local_recv_queue": "receive_queue",
    "threads_connected": "connections",
    "questions": "+queries_per_s",
    "wsrep_last_committed": "+commits_per_s",
    "wsrep_flow_control_sent": "+flow_control_per_s",
}


@dataclass(frozen=True)
class Place:
    """The server's addresses and its settings for reaching the cluster."""

    name: str
    address: str
    port: int
    members: Mapping[str, str]
    """Addresses by node."""
    cluster: str
    socket: Path
    cache: int
    """The gcache size in MiB, which lets a returning node catch up incrementally."""
    certificate: Path
    ca: Path


class Database:
    """This node's MariaDB server process, running on the data in `files`."""

    def __init__(self, place: Place, files: Files) -> None:
        self._place = place
        self._files = files
        self._process: subprocess.Popen[bytes] | None = None
        self._client: Client | None = None
        self._lost_since: float | None = None
        self._synced = False  # since its last start
        self._upgrade: subprocess.Popen[bytes] | None = None
        self.note = ""
        self.metrics: dict[str, str] = {}
        """Metrics from the last status query. Counter names start with "+"."""

    # Status

    def observe(self) -> NodeFacts:
        """Return this node's current facts, cleaning up if the server has exited."""
        if self.runs():
            found = self._running()
            if found.server is Server.PRIMARY:
                self._synced = True
                self._files.start_succeeded()
            return self._files.with_sizes(found)
        if self._process is not None:
            self.note = f"the server exited with status {self._process.returncode}"
            self.kill()  # its children may still hold its ports
            if not self._synced:
                LOG.warning("%s before it was synced; deleting its gcache", self.note)
                self._files.start_failed()
        found = self._files.with_sizes(self._files.observe(self.note))
        return replace(found, failed_starts=self._files.failed_starts)

    def runs(self) -> bool:
        """Whether the server process is running."""
        return self._process is not None and self._process.poll() is None

    def _running(self) -> NodeFacts:
        status = self.status()
        if not status:
            return NodeFacts(Server.STARTING, Data.WHOLE, epoch=self._files.epoch())
        number = status.get("wsrep_last_committed", "-1")
        return NodeFacts(
            server=self._server(status),
            data=Data.WHOLE,
            position=Position(status["wsrep_cluster_state_uuid"], int(number)),
            epoch=self._files.epoch(),
            view=self._files.view(),
            group=self._names(status.get("wsrep_incoming_addresses", "")),
            writable=status["read_only"] == "0",
            version=status["version"],
            note=status["wsrep_local_state_comment"],
        )

    def _names(self, addresses: str) -> tuple[str, ...]:
        known = {address: name for name, address in self._place.members.items()}
        found = (one for one in addresses.split(",") if one)
        return tuple(sorted(known.get(one.rpartition(":")[0], one) for one in found))

    def _server(self, status: Mapping[str, str]) -> Server:
        state = status["wsrep_local_state_comment"]
        if state == "Inconsistent":
            return Server.BROKEN
        if status["wsrep_connected"] != "ON":
            self._lost_since = self._lost_since or time.monotonic()
            long = time.monotonic() - self._lost_since > LOST_SECONDS
            return Server.BROKEN if long else Server.STARTING
        self._lost_since = None
        if status["wsrep_cluster_status"] != "Primary":
            return Server.CUT_OFF
        ready = status["wsrep_ready"] == "ON" and state in ("Synced", "Donor/Desynced")
        return Server.PRIMARY if ready else Server.STARTING

    def status(self) -> dict[str, str]:
        """Return the server's status variables, or {} if it does not respond."""
        rows = self.ask(_STATUS)
        found = dict(row.split("\t", 1) for row in rows if "\t" in row)
        found = {name.lower(): value for name, value in found.items()}
        self.metrics = {name: found[key] for key, name in _METRICS.items() if key in found}
        return found if "wsrep_cluster_status" in found and "version" in found else {}

    def ask(self, sql: str) -> list[str]:
        """Run SQL and return the result rows, or [] on timeout."""
        if self._client is None:
            self._client = Client(self._place.socket)
        rows = self._client.ask(sql, STATUS_SECONDS)
        if rows is None:
            self._client.close()
            self._client = None
        return rows or []

    # Control

    def begin(self) -> None:
        """Start the server and bootstrap a new primary component."""
        self._files.allow_beginning()
        self._start(["--wsrep-new-cluster", "--wsrep-cluster-address=gcomm://"])

    def begin_alive(self) -> None:
        """Promote the running server's non-primary component to primary."""
        # Each version rejects one of these: 11.8 has a separate variable for every Galera option.
        self.ask("SET GLOBAL wsrep_provider_options='pc.bootstrap=1'")
        self.ask("SET GLOBAL wsrep_provider_pc_bootstrap=ON")

    def join(self, others: Iterable[str], method: str) -> None:
        """Start the server and join `others`, using the given SST method."""
        addresses = ",".join(self._place.members[name] for name in others)
        self._start(
            [f"--wsrep-cluster-address=gcomm://{addresses}", f"--wsrep-sst-method={method}"]
        )

    def _start(self, more: list[str]) -> None:
        place = self._place
        self.kill()
        options = [
            "--read-only=ON",
            "--innodb-flush-log-at-trx-commit=1",
            f"--port={place.port}",
            f"--bind-address={place.address}",
            f"--socket={place.socket}",
            f"--wsrep-cluster-name={place.cluster}",
            f"--wsrep-node-name={place.name}",
            f"--wsrep-node-address={place.address}",
            f"--wsrep-node-incoming-address={place.address}:{place.port}",
            f"--wsrep-provider-options={';'.join(self._provider())}",
            "--wsrep-sst-auth=mysql:",
            *COMPATIBLE,
        ]
        position = self._files.position
        if position is not None and position.known:
            # Without this, a crashed server silently joins with whatever data it has.
            options.append(f"--wsrep-start-position={position}")
        self._files.forget()
        self.note, self._synced = "", False
        self._process = subprocess.Popen([*PROGRAM, *options, *more], start_new_session=True)

    def _provider(self) -> list[str]:
        """Return the Galera provider options.

        The timeouts must match on all nodes, or a short pause disconnects them all. A node is
        evicted after 2.5 s of silence. With 1.5 s, components on a busy host broke up faster than
        they formed; Galera's default of 5 s would block all writes for twice as long.
        """
        return [
            f"gmcast.listen_addr=ssl://{self._place.address}:4567",
            "socket.ssl=yes",
            f"socket.ssl_ca={self._place.ca}",
            f"socket.ssl_cert={self._place.certificate}",
            f"socket.ssl_key={self._place.certificate}",
            f"gcache.size={self._place.cache}M",
            "gcache.recover=yes",
            "pc.recovery=true",
            "evs.keepalive_period=PT0.5S",
            "evs.suspect_timeout=PT2.5S",
            "evs.inactive_timeout=PT7S",
            "evs.install_timeout=PT7S",
        ]

    def write(self, wanted: bool) -> None:
        """Enable or disable client writes."""
        self.ask(f"SET GLOBAL read_only={'OFF' if wanted else 'ON'}")

    def upgrade(self, version: str, copied_from: str) -> None:
        """Upgrade the system tables once after a change of server release.

        Each node does this itself, since it is not replicated. `copied_from` is as in
        `Files.made_for`.
        """
        if self._upgrade is not None:
            self._upgrade.poll()
            return
        if facts.release(self._files.made_for(copied_from)) != facts.release(version):
            command = ["nice", "mariadb-upgrade", "--user=mysql", f"--socket={self._place.socket}"]
            self._upgrade = subprocess.Popen([*command, "--silent"], start_new_session=True)

    def drained(self) -> bool:
        """Whether the server has applied every write-set in its receive queue."""
        return self.status().get("wsrep_local_recv_queue") == "0"

    def run(self, script: Path) -> bool:
        """Execute an SQL file and return whether it succeeded."""
        command = ["mariadb", f"--socket={self._place.socket}"]
        with script.open("rb") as text:
            done = subprocess.run(command, stdin=text, capture_output=True, timeout=60, check=False)
        self.note = done.stderr.decode(errors="replace")[-300:] if done.returncode else ""
        return done.returncode == 0

    def stop(self) -> None:
        """Shut down gracefully, so that the other members are notified."""
        if self._process is not None and self.runs():
            self._process.terminate()
            with contextlib.suppress(subprocess.TimeoutExpired):
                self._process.wait(STOP_SECONDS)
        self.kill()

    def kill(self) -> None:
        """Kill the server and its children; a leftover transfer would never free its port."""
        if self._client is not None:
            self._client.close()
            self._client = None
        if self._process is None:
            return
        for process in filter(None, (self._upgrade, self._process)):
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
        self._process = self._upgrade = None
        self._files.forget()


class Client:
    """A persistent `mariadb` client process, which is cheaper than starting one every second."""

    _END = "-- end of answer --"

    def __init__(self, socket: Path) -> None:
        command = ["mariadb", "--batch", "--skip-column-names", "--unbuffered", "--force"]
        self._process = subprocess.Popen(
            [*command, f"--socket={socket}", "--connect-timeout=2"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
        )

    def ask(self, sql: str, seconds: float) -> list[str] | None:
        """Run SQL and return the result rows, or None on timeout or if the client has exited."""
        sending, answers = self._process.stdin, self._process.stdout
        if sending is None or answers is None:
            return None
        try:
            sending.write(f"{sql};\nSELECT '{self._END}';\n".encode())
            sending.flush()
        except OSError:
            return None
        text, deadline = b"", time.monotonic() + seconds
        while select.select([answers], [], [], max(0.0, deadline - time.monotonic()))[0]:
            piece = os.read(answers.fileno(), PIECE_BYTES)
            if not piece:
                return None  # the client has exited
            text += piece
            head, found, _ = text.partition(f"{self._END}\n".encode())
            if found:
                return head.decode(errors="replace").splitlines()
        return None

    def close(self) -> None:
        """Kill the client process."""
        self._process.kill()
        self._process.communicate()
