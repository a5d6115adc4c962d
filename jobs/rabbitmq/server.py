"""The RabbitMQ of this node: its files, its process, and what it says of itself."""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

from jobs.rabbitmq.decide import Node, Phase
from localconsul import write_durably

ASK_SECONDS = 5.0
COMMAND_SECONDS = 120.0
STOP_SECONDS = 25.0
# So often a node that joins looks for the others. After the last time it would found a cluster of
# its own, so there is no last time.
TRIES = 100_000_000

HOME = Path("/var/lib/rabbitmq")
DATA = HOME / "mnesia"
FORGOTTEN = HOME / "forgotten"
EPOCH = HOME / "epoch"
FAILED_STARTS = HOME / "failed-starts"  # on disk: this program exits with the server
# From the first start until it has joined, or until Consul knows of the cluster that it founded.
# Such data is worth nothing: meanwhile another node may have founded one.
UNFINISHED = HOME / "unfinished"
PROGRAMS = Path("/usr/lib/rabbitmq/bin")
CONFIG = Path("/etc/rabbitmq/rabbitmq.conf")

# The Raft servers on this node that know no leader.
LEADERLESS = """[{R, node()} || Queue <- rabbit_amqqueue:list_by_type(rabbit_quorum_queue),
  {R, _} <- [amqqueue:get_pid(Queue)], is_pid(whereis(R)),
  ra_leaderboard:lookup_leader(R) =:= undefined]"""
# One question for all: a command of RabbitMQ takes a second of processor time, this one none.
# Names of functions differ between versions.
QUESTION = """
Try = fun(F, G) -> try F() catch _:_ -> G() end end,
Texts = fun(L) -> [atom_to_binary(N) || N <- L] end,
Unloaded = fun() -> mnesia:table_info(rabbit_durable_queue, load_node) =:= unknown end,
Found = case rabbit:is_running() of
  false ->
    #{running => false, booting => Try(fun() -> rabbit:is_booting() end, fun() -> true end),
      waits => Try(Unloaded, fun() -> false end)};
  true ->
    There = Try(fun() -> rabbit_nodes:list_running() end, fun() -> rabbit_nodes:all_running() end),
    Members = Try(fun() -> rabbit_nodes:list_members() end, fun() -> rabbit_nodes:all() end),
    Queues = rabbit_amqqueue:list_by_type(rabbit_quorum_queue),
    Has = fun(N, Q) -> lists:member(N, maps:get(nodes, amqqueue:get_type_state(Q))) end,
    #{running => true, members => Texts(Members), there => Texts(There),
      lacking => Texts([N || N <- There, not lists:all(fun(Q) -> Has(N, Q) end, Queues)]),
      alarms => Texts([R || {{resource_limit, R, _}, _} <- rabbit_alarm:get_local_alarms()]),
      leaderless => Try(fun() -> length(LEADERLESS) end, fun() -> 0 end),
      flags => maps:size(rabbit_feature_flags:list(disabled))}
end,
binary_to_list(iolist_to_binary(rabbit_json:encode(Found))).
""".replace("LEADERLESS", LEADERLESS)


def say(text: str) -> None:
    """A line for the log of the task."""
    sys.stderr.write(f"bob: {text}\n")
    sys.stderr.flush()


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


class Server:
    """The files and the process of RabbitMQ."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._process: subprocess.Popen[bytes] | None = None
        self._ran = False
        self._joins = ""  # a member of the cluster that it is joining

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
            sys.exit(f"bob: the server ended with {code}")
        found = self._ask()
        if not found.get("running"):
            waits = found.get("waits") or (self._ran and found.get("booting") is False)
            phase = Phase.WAITING if waits else Phase.STARTING
            if self._joins:
                phase = Phase.JOINING
            return Node(phase, self._members(), epoch=epoch)
        if self._joins and self._joins not in found["members"]:
            say(f"Consul did not name {self._joins}, so it is in another cluster: once more")
            self.stop()
            self.clean()
            return Node(Phase.EMPTY)
        if self._joins or epoch:
            UNFINISHED.unlink(missing_ok=True)
        self._ran, self._joins = True, ""
        if failed:
            FAILED_STARTS.unlink()
        lists = ("members", "there", "lacking", "alarms")
        return Node(
            Phase.RUNNING,
            **{each: tuple(sorted(found[each])) for each in lists},
            flags=found["flags"],
            leaderless=found["leaderless"],
            epoch=epoch,
        )

    def runs(self) -> bool:
        """Whether the process is alive."""
        return self._process is not None and self._process.poll() is None

    def start(self, joins: str = "") -> None:
        """Start it. A node without data joins the cluster of this member, or founds one."""
        if not (DATA / self._name / "schema.DAT").exists():
            write_durably(UNFINISHED, "")
        if joins:
            with CONFIG.open("a") as file:
                file.write(f"\ncluster_formation.discovery_retry_limit = {TRIES}\n")
        self._ran, self._joins = False, joins
        self._process = subprocess.Popen([PROGRAMS / "rabbitmq-server"], start_new_session=True)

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
        self.command("rabbitmqctl", "eval", f"[ra:trigger_election(S) || S <- {LEADERLESS}].")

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
            say(f"{program} {' '.join(words)}: no answer in {seconds:g} s")
            return False
        if done.returncode:
            say(f"{program} {' '.join(words)}: {(done.stderr or done.stdout).strip()[-500:]}")
        return done.returncode == 0

    def _ask(self) -> dict[str, Any]:
        """The answer to `QUESTION`; nothing while nobody answers."""
        argv = ["/usr/lib/erlang/bin/erl_call", "-name", self._name, "-e"]
        try:
            said = subprocess.run(
                argv, input=QUESTION, capture_output=True, text=True, timeout=ASK_SECONDS,
                check=False,
            ).stdout  # fmt: skip
            found: dict[str, Any] = json.loads(said[said.index("{", 1) : said.rindex('"')])
        except (subprocess.TimeoutExpired, ValueError):
            return {}
        return found

    def _members(self) -> tuple[str, ...]:
        """Of its cluster, as it knew them last: {[all], [those with a disk]}."""
        text = read(DATA / self._name / "cluster_nodes.config")
        return tuple(sorted(set(re.findall(r"'([^']+@[^']+)'", text))))
