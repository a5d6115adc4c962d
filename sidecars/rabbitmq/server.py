"""The RabbitMQ of this node: its files, its process, and what it says of itself."""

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
# From the first start until it has joined, or until Consul knows of the cluster that it founded.
# Such data is worth nothing: meanwhile another node may have founded one.
UNFINISHED = HOME / "unfinished"
PROGRAMS = Path("/usr/lib/rabbitmq/bin")
CONFIG = Path("/etc/rabbitmq/rabbitmq.conf")
# The server loads the first at its start. Nomad keeps the second current: new services bring users.
BOOT_DEFINITIONS = Path("/etc/rabbitmq/definitions.json")
DEFINITIONS = Path("/secrets/kolla/definitions.json")

# A command of RabbitMQ takes a second of CPU, and erl_call has no TLS: the server itself answers.
STATUS_SCRIPT = Path("/local/status.erl")
STATUS_SOCKET = HOME / "status.sock"


def read(path: Path) -> str:
    """The text of a file; "" when there is none."""
    try:
        return path.read_text(encoding="utf-8", errors="replace")
    except OSError:
        return ""


def number(path: Path) -> int:
    """The number in a file; 0 when it is missing or torn."""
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
        """It gave no status at the last look."""

    def observe(self) -> Node:
        """How this node is. Raises `SystemExit` when the server has ended by itself."""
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
        # A member that is connected, but slow, stays what it was.
        slow = set(found.get("slow", ())).intersection(self._there)
        lists["there"] = self._there = tuple(sorted({*lists["there"], *slow}))
        # A new queue is briefly without a leader. Only those count that stay so.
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
        """Whether the process is alive."""
        return self._process is not None and self._process.poll() is None

    def start(self, joins: str = "") -> None:
        """Start it. A node without data joins the cluster of this member, or founds one."""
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
        """End it in order, or after `STOP_SECONDS` by force."""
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
        """Start it without waiting for members that are missing."""
        self.stop()
        if self.command("rabbitmqctl", "force_boot"):
            self.start()

    def elect(self) -> None:
        """Start elections. A queue declared just before a power cut comes back with empty Raft
        servers, which wait for ever for somebody to begin."""
        if "elections" not in self._ask("elect", COMMAND_SECONDS):
            LOG.warning("RabbitMQ did not start the elections of its leaderless queues")

    def start_vhosts(self) -> None:
        """A virtual host that one node creates does not start on those that are still booting."""
        self._ask("vhosts", COMMAND_SECONDS)

    def import_definitions(self) -> None:
        """Create the users, virtual hosts and policies that Nomad has rendered since the start."""
        text = read(DEFINITIONS)
        if self._ask(f"import {DEFINITIONS}", COMMAND_SECONDS).get("done"):
            self._imported = text

    def aside(self) -> None:
        """Begin without data. What there is stays beside, until the next time."""
        shutil.rmtree(FORGOTTEN, ignore_errors=True)
        DATA.rename(FORGOTTEN)
        FAILED_STARTS.unlink(missing_ok=True)
        EPOCH.unlink(missing_ok=True)

    def clean(self) -> None:
        """Remove what a first start has left that did not get to its end."""
        if UNFINISHED.exists():
            shutil.rmtree(DATA, ignore_errors=True)
            EPOCH.unlink(missing_ok=True)
            UNFINISHED.unlink()

    def command(self, program: str, *words: str, seconds: float = COMMAND_SECONDS) -> bool:
        """Run a command of RabbitMQ; whether it did what it should."""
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
        """Numbers for monitoring. Any thread may call it."""
        return self._ask("metrics", ASK_SECONDS)

    def _ask(self, request: str, seconds: float) -> dict[str, Any]:
        """What `STATUS_SCRIPT` says; nothing while nobody answers."""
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
        """Of its cluster, as it knew them last: {[all], [those with a disk]}."""
        text = read(DATA / self._name / "cluster_nodes.config")
        return tuple(sorted(set(re.findall(r"'([^']+@[^']+)'", text))))
