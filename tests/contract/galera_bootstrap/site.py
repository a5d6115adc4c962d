"""Three real database servers on this machine, each in its own network and its own image."""

from __future__ import annotations

import itertools
import json
import random
import shutil
import subprocess
import threading
import time
from pathlib import Path

from bob.sandbox.torn_files import tear
from galera_bootstrap.situation import ACCEPTED
from tests.contract import certificates, hosts
from tests.contract.hosts import HEALTH, NAMES, NETWORK, run
from tests.scripts import install

ROOT = Path(__file__).parents[3]
PORT = 3307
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


class Node(hosts.Node):
    @property
    def data(self) -> Path:
        return self.root / "var/lib/mysql"

    @property
    def settings(self) -> Path:
        return self.root / "settings/settings.json"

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


class Site(hosts.Site[Node]):
    node_type = Node
    service, user, program = "mariadb", "mysql", PROGRAM

    def configure(self, node: Node) -> None:
        for path in ("run/mysqld", "var/lib/mysql", "var/lib/aside", "settings"):
            (node.root / path).mkdir(parents=True, exist_ok=True)
            run("chroot", str(node.root), "chown", "mysql:mysql", f"/{path}")
        (node.root / "etc/mysql/mariadb.conf.d/99-bob.cnf").write_text(CONFIG)
        shutil.copy(ROOT / "jobs/mariadb/tls.cnf", node.root / "etc/mysql/conf.d")
        certificates.for_peers(node.root / "secrets", self.service, "galera")
        install("galera_bootstrap.node", node.root / "local/galera_bootstrap/node.py")
        install("galera_bootstrap.backup.program", node.root / "local/backup.py")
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
            "certificate": "/secrets/peer.pem",
            "ca": "/secrets/peer-ca.pem",
            "folder": "/var/lib/mysql",
            "aside": "/var/lib/aside",
            "port": PORT,
            "health_port": HEALTH,
            "databases": "/settings/databases.sql",
            "cache": 32,
            "wait_minutes": 0,
        }
        node.settings.write_text(json.dumps(settings))

    def kv(self, key: str) -> dict[str, object]:
        """A record of the cluster."""
        text = self._ask(f"/v1/kv/galera/test/{key}?raw") if key else b""
        return json.loads(text) if text else {}

    def session(self, name: str) -> str:
        """The Consul session that holds a node's record; "" while there is none."""
        entries = json.loads(self._ask("/v1/kv/galera/test/nodes/?recurse"))
        return next((e.get("Session", "") for e in entries if e["Key"].endswith(f"/{name}")), "")

    def end_session(self, name: str) -> None:
        """As Consul does when gossip misses a busy host for a moment."""
        self._ask(f"/v1/session/destroy/{self.session(name)}", "-X", "PUT")

    def set(self, **settings: object) -> None:
        """For the next start of every node."""
        for node in self.nodes.values():
            before = json.loads(node.settings.read_text())
            node.settings.write_text(json.dumps({**before, **settings}))

    def accept(self, name: str) -> None:
        """As `bob db accept` does it: the data of this node is right."""
        self._ask(f"/v1/kv/galera/test/{ACCEPTED}", "--request", "PUT", "--data", name)

    def tear(self, name: str, dice: random.Random) -> str:
        """Damage what Galera does not sync, on a node that is off."""
        data = self.nodes[name].data
        done = [tear(data / "galera.cache", dice), tear(data / "gvwstate.dat", dice)]
        return ", ".join(filter(None, done))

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
