"""The local RabbitMQ server: its files, its process and its status."""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

from sidecars.rabbitmq.decide import Node, Phase
from sidecars.runtime.files import write_durably
from sidecars.runtime.log import LOG

ASK_SECONDS = 5.0
COMMAND_SECONDS = 120.0
STOP_SECONDS = 25.0
# After its last retry, a joining node would bootstrap a cluster of its own.
KEEP_JOINING = "\ncluster_formation.discovery_retry_limit = 100000000\n"

HOME = Path("/var/lib/rabbitmq")
DATA = HOME / "mnesia"
FORGOTTEN = HOME / "forgotten"
EPOCH = HOME / "epoch"
MAJOR, FIRST_MAJOR = HOME / "major", 3  # the major version that wrote the data
FAILED_STARTS = HOME / "failed-starts"  # on disk: this program exits with the server
# Exists from the first start until the node has joined, or its new cluster is recorded in Consul.
# Until then the data is disposable, since another node may have formed a cluster meanwhile.
UNFINISHED = HOME / "unfinished"
PROGRAMS = Path("/usr/lib/rabbitmq/bin")
CONFIG = Path("/etc/rabbitmq/rabbitmq.conf")
# The server loads the first at startup. Nomad updates the second as new services add users.
BOOT_DEFINITIONS = Path("/etc/rabbitmq/definitions.json")
DEFINITIONS = Path("/secrets/kolla/definitions.json")

# A script inside the server answers queries, because a RabbitMQ CLI call costs a second of CPU and
# erl_call has no TLS.
STATUS_SCRIPT = Path("/local/status.erl")
STATUS_SOCKET = HOME / "status.sock"


def read(path: Path) -> str:
    """Return a file's text, or "" if it cannot be read."""
    try:
        return path.read_text(encoding="utf-8", errors="replace")
    except OSError:
        return ""


def number(path: Path) -> int:
    """Return the number in a file, or 0 if the file is missing or corrupt."""
    text = read(path).strip()
    return int(text) if text.isdecimal() else 0


def retire_data(major: int) -> None:
    """Set aside the data of an older major version: this one cannot open it."""
    wrote = number(MAJOR) or FIRST_MAJOR
    if wrote >= major:
        return
    EPOCH.unlink(missing_ok=True)
    FAILED_STARTS.unlink(missing_ok=True)
    if DATA.exists():
        kept = HOME / f"{DATA.name}-{wrote}-{time.time():.0f}"
        LOG.info(f"moving the data of RabbitMQ {wrote} to {kept}")
        DATA.rename(kept)
    write_durably(MAJOR, str(major))


class Server:
    """The files and the process of RabbitMQ."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._process: subprocess.Popen[bytes] | None = None
        self._ran = False
        self._joins = ""  # a member of the cluster that it is joining
        self._imported = ""
        self._leaderless: frozenset[str] = frozenset()
        self._there: tuple[str, ...] = ()
        self.silent = False
        """Whether the last status query went unanswered."""

    def observe(self) -> Node:
        """Return this node's state. Raises `SystemExit` if the server has exited unexpectedly."""
        epoch, failed = number(EPOCH), number(FAILED_STARTS)
        if self._process is None:
            if not (DATA / self._name / "schema.DAT").exists():
                return Node(Phase.EMPTY)
            return Node(Phase.STOPPED, self._members(), epoch=epoch, failed_starts=failed)
        if (code := self._process.poll()) is not None:
            if not self._ran:
                write_durably(FAILED_STARTS, str(failed + 1))
            sys.exit(f"bob: the server exited with status {code}")
        found = self._ask("status", ASK_SECONDS)
        self.silent = not found
        if not found.get("running"):
            waits = found.get("waits") or (self._ran and found.get("booting") is False)
            phase = Phase.WAITING if waits else Phase.STARTING
            if self._joins:
                phase = Phase.JOINING
            return Node(phase, self._members(), epoch=epoch)
        if self._joins and self._joins not in found["members"]:
            LOG.info(
                f"peer discovery did not find {self._joins}, so this node joined another cluster: "
                "retrying"
            )
            self.stop()
            self.clean()
            return Node(Phase.EMPTY)
        if self._joins or epoch:
            UNFINISHED.unlink(missing_ok=True)
        self._ran, self._joins = True, ""
        if failed:
            FAILED_STARTS.unlink()
        names = ("members", "there", "lacking", "alarms", "vhosts_down")
        lists: dict[str, Any] = {name: tuple(sorted(found[name])) for name in names}
        # A member that is connected but slow keeps its previous state.
        slow = set(found.get("slow", ())).intersection(self._there)
        lists["there"] = self._there = tuple(sorted({*lists["there"], *slow}))
        # A new queue is briefly leaderless, so count only queues that stay leaderless.
        leaderless = frozenset(found["leaderless"])
        self._leaderless = leaderless & (self._leaderless or leaderless)
        return Node(
            Phase.RUNNING,
            **lists,
            flags=found["flags"],
            leaderless=len(self._leaderless),
            new_definitions=read(DEFINITIONS) not in ("", self._imported),
            epoch=epoch,
        )

    def runs(self) -> bool:
        """Return whether the server process is alive."""
        return self._process is not None and self._process.poll() is None

    def start(self, joins: str = "") -> None:
        """Start the server. Without data it joins the member `joins`, or forms a new cluster."""
        if not (DATA / self._name / "schema.DAT").exists():
            write_durably(UNFINISHED, "")
        # A node that bootstraps after an earlier join must not keep waiting for dead peers.
        config = CONFIG.read_text(encoding="utf-8").replace(KEEP_JOINING, "")
        CONFIG.write_text(config + (KEEP_JOINING if joins else ""), encoding="utf-8")
        self._ran, self._joins, self._imported = False, joins, read(BOOT_DEFINITIONS)
        STATUS_SOCKET.unlink(missing_ok=True)
        status = {"ERL_AFLAGS": f"-run file eval {STATUS_SCRIPT}", "BOB_STATUS": str(STATUS_SOCKET)}
        self._process = subprocess.Popen(
            [PROGRAMS / "rabbitmq-server"], env={**os.environ, **status}, start_new_session=True
        )

    def stop(self) -> None:
        """Stop the server gracefully, and kill it after `STOP_SECONDS`."""
        if self._process is None:
            return
        for each in (signal.SIGTERM, signal.SIGKILL):
            try:
                os.killpg(self._process.pid, each)
                self._process.wait(STOP_SECONDS)
            except (ProcessLookupError, subprocess.TimeoutExpired):
                continue
        self._process = None

    def force(self) -> None:
        """Restart the server without waiting for missing members."""
        self.stop()
        if self.command("rabbitmqctl", "force_boot"):
            self.start()

    def elect(self) -> None:
        """Trigger elections for leaderless quorum queues.

        A queue declared just before a power cut comes back with empty Raft servers, none of which
        ever starts an election.
        """
        if "elections" not in self._ask("elect", COMMAND_SECONDS):
            LOG.warning("RabbitMQ did not start the elections of its leaderless queues")

    def start_vhosts(self) -> None:
        """Start the virtual hosts that are down on this node.

        A virtual host created by one node does not start on nodes that are still booting.
        """
        self._ask("vhosts", COMMAND_SECONDS)

    def import_definitions(self) -> None:
        """Create the users, virtual hosts and policies that Nomad has rendered since the start."""
        text = read(DEFINITIONS)
        if self._ask(f"import {DEFINITIONS}", COMMAND_SECONDS).get("done"):
            self._imported = text

    def aside(self) -> None:
        """Move the data to `FORGOTTEN`, replacing any earlier copy, so the node starts empty."""
        shutil.rmtree(FORGOTTEN, ignore_errors=True)
        DATA.rename(FORGOTTEN)
        FAILED_STARTS.unlink(missing_ok=True)
        EPOCH.unlink(missing_ok=True)

    def clean(self) -> None:
        """Remove the data left by an unfinished first start."""
        if UNFINISHED.exists():
            shutil.rmtree(DATA, ignore_errors=True)
            EPOCH.unlink(missing_ok=True)
            UNFINISHED.unlink()

    def command(self, program: str, *words: str, seconds: float = COMMAND_SECONDS) -> bool:
        """Run a RabbitMQ CLI command and return whether it succeeded."""
        argv = [str(PROGRAMS / program), "--longnames", "--quiet", *words]
        try:
            done = subprocess.run(
                argv, capture_output=True, text=True, timeout=seconds, check=False
            )
        except subprocess.TimeoutExpired:
            LOG.info(f"{program} {' '.join(words)}: timed out after {seconds:g} s")
            return False
        if done.returncode:
            LOG.info(f"{program} {' '.join(words)}: {(done.stderr or done.stdout).strip()[-500:]}")
        return done.returncode == 0

    def metrics(self) -> dict[str, Any]:
        """Return the server's metrics. Thread-safe."""
        return self._ask("metrics", ASK_SECONDS)

    def _ask(self, request: str, seconds: float) -> dict[str, Any]:
        """Send a request to `STATUS_SCRIPT` and return its response, or {} if there is none."""
        try:
            with socket.socket(socket.AF_UNIX) as connection:
                connection.settimeout(seconds)
                connection.connect(str(STATUS_SOCKET))
                connection.sendall(f"{request}\n".encode())
                found: dict[str, Any] = json.load(connection.makefile("rb"))
        except (OSError, ValueError):
            return {}
        return found

    def _members(self) -> tuple[str, ...]:
        """Read the last known cluster members, stored as {[all nodes], [disc nodes]}."""
        text = read(DATA / self._name / "cluster_nodes.config")
        return tuple(sorted(set(re.findall(r"'([^']+@[^']+)'", text))))
