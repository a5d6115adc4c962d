"""Three real database servers on this machine, each in its own network and its own image."""

from __future__ import annotations

import itertools
import json
import os
import shutil
import signal
import subprocess
import threading
import time
from dataclasses import dataclass, field
from pathlib import Path

from bob import toolchain
from bob.images import building, store
from bob.images.recipes import Recipes
from bob.waiting import wait_for
from galera_bootstrap.situation import ACCEPTED

NAMES = ("n1", "n2", "n3")
NETWORK = "10.77.0"
PORT, HEALTH = 3307, 3308
PROGRAM = (
    "env PYTHONPATH=/local PYTHONDONTWRITEBYTECODE=1 "
    "/usr/bin/python3 -m galera_bootstrap.node /settings/settings.json"
)
CONFIG = """\
[mariadbd]
skip-name-resolve
innodb_buffer_pool_size = 16M
innodb_log_file_size = 16M
performance_schema = OFF
"""


def run(*command: str) -> None:
    subprocess.run(command, check=True, capture_output=True)


@dataclass
class Node:
    name: str
    address: str
    space: str
    root: Path
    process: subprocess.Popen[bytes] | None = field(default=None, repr=False)

    @property
    def data(self) -> Path:
        return self.root / "var/lib/mysql"

    @property
    def settings(self) -> Path:
        return self.root / "settings/settings.json"

    def health(self, path: str = "/") -> tuple[int, str]:
        """The answer of the program to a check, asked from inside of its own network."""
        command = ["ip", "netns", "exec", self.space, "curl", "--silent", "--max-time", "2"]
        done = subprocess.run(
            [*command, "--write-out", "\n%{http_code}", f"http://{self.address}:{HEALTH}{path}"],
            capture_output=True, text=True, check=False,
        )  # fmt: skip
        text, _, code = done.stdout.rpartition("\n")
        return int(code or 0), text.strip()

    def sql(self, text: str) -> list[str] | None:
        """Rows of an answer of this node's server; None when it refuses."""
        done = subprocess.run(
            [
                "chroot", "--userspec=mysql:mysql", str(self.root), "mariadb", "--batch",
                "--skip-column-names", "--socket=/run/mysqld/mysqld.sock", "-e", text,
            ],
            capture_output=True, text=True, check=False, timeout=30,
        )  # fmt: skip
        return done.stdout.splitlines() if done.returncode == 0 else None


class Site:
    """A network with a Consul agent and three nodes."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.hub = f"bobg{os.getpid()}"
        self.nodes = {
            name: Node(name, f"{NETWORK}.{place}", f"{self.hub}{name}", folder / name / "root")
            for place, name in enumerate(NAMES, start=1)
        }
        self._consul: subprocess.Popen[bytes] | None = None

    def __enter__(self) -> Site:
        run("ip", "netns", "add", self.hub)
        run("ip", "-n", self.hub, "link", "set", "lo", "up")
        run("ip", "-n", self.hub, "link", "add", "hub", "type", "bridge")
        run("ip", "-n", self.hub, "addr", "add", f"{NETWORK}.254/24", "dev", "hub")
        run("ip", "-n", self.hub, "link", "set", "hub", "up")
        for node in self.nodes.values():
            self._wire(node)
            self._root(node)
        self._start_consul()
        return self

    def __exit__(self, *_: object) -> None:
        for node in self.nodes.values():
            self.power_off(node.name)
            for inside in ("proc", "dev", ""):
                subprocess.run(
                    ["umount", "--lazy", node.root / inside], check=False, capture_output=True
                )
            subprocess.run(["ip", "netns", "del", node.space], check=False, capture_output=True)
        if self._consul:
            self._consul.kill()
            self._consul.wait()
        subprocess.run(["ip", "netns", "del", self.hub], check=False, capture_output=True)

    def _wire(self, node: Node) -> None:
        run("ip", "netns", "add", node.space)
        run(
            "ip", "-n", self.hub, "link", "add", node.name, "type", "veth",
            "peer", "name", "eth0", "netns", node.space,
        )  # fmt: skip
        run("ip", "-n", self.hub, "link", "set", node.name, "master", "hub", "up")
        run("ip", "-n", node.space, "addr", "add", f"{node.address}/24", "dev", "eth0")
        for device in ("eth0", "lo"):
            run("ip", "-n", node.space, "link", "set", device, "up")

    def _root(self, node: Node) -> None:
        """The image of the service, as a container sees it."""
        layers = image("mariadb")
        upper, work = node.root.parent / "upper", node.root.parent / "work"
        for path in (node.root, upper, work):
            path.mkdir(parents=True)
        lower = ":".join(str(layer.diff) for layer in reversed(layers))
        run(
            "mount", "-t", "overlay", "overlay",
            "-o", f"lowerdir={lower},upperdir={upper},workdir={work}", str(node.root),
        )  # fmt: skip
        run("mount", "--bind", "/dev", str(node.root / "dev"))
        for path in ("run/mysqld", "var/lib/mysql", "var/lib/aside", "settings"):
            (node.root / path).mkdir(parents=True, exist_ok=True)
            run("chroot", str(node.root), "chown", "mysql:mysql", f"/{path}")
        (node.root / "etc/mysql/mariadb.conf.d/99-bob.cnf").write_text(CONFIG)
        for package in ("galera_bootstrap", "localconsul"):
            shutil.copytree(Path(__file__).parents[3] / package, node.root / "local" / package)
        (node.root / "etc/hosts").write_text("127.0.0.1 localhost\n")
        (node.root / "settings/token").write_text("")
        (node.root / "settings/databases.sql").write_text(
            "CREATE DATABASE IF NOT EXISTS t;\n"
            "CREATE TABLE IF NOT EXISTS t.rows (id INT PRIMARY KEY);\n"
        )
        settings = {
            "name": node.name,
            "members": {name: each.address for name, each in self.nodes.items()},
            "cluster": "test",
            "consul": f"http://{NETWORK}.254:8500",
            "token": "/settings/token",
            "folder": "/var/lib/mysql",
            "aside": "/var/lib/aside",
            "port": PORT,
            "health_port": HEALTH,
            "databases": "/settings/databases.sql",
            "cache": 32,
            "wait_minutes": 0,
        }
        node.settings.write_text(json.dumps(settings))

    def _start_consul(self) -> None:
        binary = toolchain.ensure_for_sandbox(["consul"]).consul.path
        log = (self.folder / "consul.log").open("wb")
        self._consul = subprocess.Popen(
            [
                "ip", "netns", "exec", self.hub, str(binary), "agent", "-dev", "-log-level=warn",
                f"-client={NETWORK}.254", f"-bind={NETWORK}.254",
            ],
            stdout=log, stderr=subprocess.STDOUT,
        )  # fmt: skip

        wait_for(self.leader, what="Consul has a leader", deadline=60)

    def _ask(self, path: str, *options: str) -> bytes:
        command = ["ip", "netns", "exec", self.hub, "curl", "--silent", *options]
        done = subprocess.run(
            [*command, f"http://{NETWORK}.254:8500{path}"],
            capture_output=True, check=False,
        )  # fmt: skip
        return done.stdout

    def leader(self) -> bool:
        return b":8300" in self._ask("/v1/status/leader")

    def kv(self, key: str) -> dict[str, object]:
        """A record of the cluster."""
        text = self._ask(f"/v1/kv/galera/test/{key}?raw") if key else b""
        return json.loads(text) if text else {}

    def set(self, **settings: object) -> None:
        """For the next start of every node."""
        for node in self.nodes.values():
            before = json.loads(node.settings.read_text())
            node.settings.write_text(json.dumps({**before, **settings}))

    def accept(self, name: str) -> None:
        """As `bob db accept` does it: the data of this node is right."""
        self._ask(f"/v1/kv/galera/test/{ACCEPTED}", "--request", "PUT", "--data", name)

    # What is done to nodes

    def power_on(self, *names: str, program: str = PROGRAM) -> None:
        """Start a node with its program, or with another command."""
        for name in names or NAMES:
            node = self.nodes[name]
            root = node.root
            inside = (
                f"mount -t proc proc {root}/proc && exec chroot --userspec=mysql:mysql {root} "
                f"{program}"
            )
            with (self.folder / f"{name}.log").open("ab") as log:
                node.process = subprocess.Popen(
                    [
                        "ip", "netns", "exec", node.space, "unshare", "--mount", "--pid", "--fork",
                        "--kill-child", "sh", "-c", inside,
                    ],
                    stdout=log, stderr=subprocess.STDOUT,
                )  # fmt: skip

    def power_off(self, *names: str) -> None:
        """All processes of these nodes end at once."""
        for name in names or NAMES:
            process = self.nodes[name].process
            if process is not None:
                # The first process of its namespace takes all others with it.
                inside = Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text()
                for pid in inside.split():
                    os.kill(int(pid), signal.SIGKILL)
                process.wait()
                self.nodes[name].process = None

    @staticmethod
    def remove(path: Path) -> None:
        shutil.rmtree(path) if path.is_dir() else path.unlink()

    def cut(self, name: str, lost: bool = True) -> None:
        """The network of a node is lost, or back."""
        run("ip", "-n", self.hub, "link", "set", name, "down" if lost else "up")

    def consul_answers(self, wanted: bool) -> None:
        """Freeze Consul, or let it go on."""
        assert self._consul
        self._consul.send_signal(signal.SIGCONT if wanted else signal.SIGSTOP)

    # What is seen of them

    def serving(self) -> list[str]:
        return [name for name, node in self.nodes.items() if node.health()[0] == 200]

    def writers(self) -> list[str]:
        return [name for name, node in self.nodes.items() if node.health("/writer")[0] == 200]

    def components(self) -> int:
        """How many groups that do not see each other can write now.

        A node that was just cut off still holds itself for a writer, until it misses the others: a
        read in step with its group shows that it can do nothing alone.
        """
        text = (
            "SET SESSION wsrep_sync_wait=1, max_statement_time=5; SELECT MAX(id) FROM t.rows; "
            "SELECT VARIABLE_VALUE FROM information_schema.GLOBAL_STATUS "
            "WHERE VARIABLE_NAME='WSREP_INCOMING_ADDRESSES'"
        )
        groups: list[set[str]] = []
        for name in self.writers():
            answer = self.nodes[name].sql(text)
            members = set(answer[-1].split(",")) if answer else set()
            if members and not any(members & group for group in groups):
                groups.append(members)
        return len(groups)

    def rows(self, name: str) -> set[int]:
        """All that a node has, once it has what the others have."""
        text = "SET SESSION wsrep_sync_wait=1; SELECT id FROM t.rows"
        # On a busy machine a group may lose a node for a moment, also while nothing is broken.
        deadline = time.monotonic() + 120
        while (found := self.nodes[name].sql(text)) is None:
            assert time.monotonic() < deadline, f"{name} does not answer: {self.told()}"
            time.sleep(0.5)
        return {int(row) for row in found}

    def writer(self) -> str:
        found = self.writers()
        assert len(found) <= 1, f"several take writes: {found}"
        return found[0] if found else ""

    def told(self) -> str:
        return "; ".join(f"{name}: {node.health()}" for name, node in self.nodes.items())

    def wait_for(self, *names: str, seconds: float = 120) -> str:
        """Until these nodes serve and one of them takes writes; its name."""
        wanted = list(names or NAMES)
        deadline = time.monotonic() + seconds
        while True:
            if self.serving() == wanted and (writer := self.writer()):
                return writer
            assert time.monotonic() < deadline, f"{', '.join(wanted)} do not serve: {self.told()}"
            time.sleep(0.5)


class Writer(threading.Thread):
    """Writes rows where writes are taken, and keeps in mind which were acknowledged."""

    numbers = itertools.count(1)

    def __init__(self, site: Site, pause: float = 0.0) -> None:
        super().__init__(daemon=True)
        self.site = site
        self.pause = pause
        self.acknowledged: list[int] = []
        self.ended = threading.Event()

    def run(self) -> None:
        while not self.ended.is_set():
            for name in NAMES:
                node = self.site.nodes[name]
                number = next(self.numbers)
                if node.process and node.sql(f"INSERT INTO t.rows VALUES ({number})") is not None:
                    self.acknowledged.append(number)
            self.ended.wait(self.pause)

    def end(self) -> set[int]:
        self.ended.set()
        self.join()
        return set(self.acknowledged)


def image(name: str) -> list[store.Layer]:
    """The layers of an image, built if need be."""
    recipes = Recipes()
    building.build(recipes, [name], fresh=False, say=print)
    return list(store.needed(recipes.chain(name)))
