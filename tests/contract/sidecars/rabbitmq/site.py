"""Three real RabbitMQ servers on this machine, each with its sidecar."""

from __future__ import annotations

import json
import random
import shutil
import subprocess
import sys
from pathlib import Path

from bob.sandbox.torn_files import tear
from bob.services.catalogue.scripts import uncommented
from bob.waiting import wait_for
from tests.contract import certificates, hosts
from tests.contract.hosts import HEALTH, NAMES, NETWORK, run
from tests.scripts import install

ROOT = Path(__file__).parents[4]
# The loop is Nomad's restart policy. HAProxy stands for the host's Consul agent.
START = """\
. /local/env
while :; do /usr/bin/python3 -m jobs.rabbitmq.node; sleep 1; done
"""
AGENT = f"""\
defaults
  timeout connect 5s
  timeout client 1h
  timeout server 1h
listen consul
  bind 127.0.0.1:8500
  server hub {NETWORK}.254:8500
"""


class Node(hosts.Node):
    @property
    def home(self) -> Path:
        return self.root / "var/lib/rabbitmq"


class Site(hosts.Site[Node]):
    node_type = Node
    service, user, program = "rabbitmq", "rabbitmq", "sh /local/start.sh"

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self._agents: list[subprocess.Popen[bytes]] = []

    def __exit__(self, *_: object) -> None:
        for agent in self._agents:
            agent.kill()
            agent.wait()
        super().__exit__()

    def configure(self, node: Node) -> None:
        install("sidecars.rabbitmq.node", node.root / "local/jobs/rabbitmq/node.py")
        erlang = (ROOT / "jobs/rabbitmq/status.erl").read_text()
        (node.root / "local/status.erl").write_text(uncommented(erlang, "%"))
        shutil.copy(ROOT / "jobs/rabbitmq/distribution.conf", node.root / "local")
        certificates.for_peers(node.root / "secrets", self.service, "erlang")
        wanted = {"count": 3, "hosts": [n.address for n in self.nodes.values()], "node": node.name}
        files = {
            "secrets/kolla/consul_token": "",  # this Consul has no ACLs
            "local/start.sh": START,
            "local/env": _environment(node),
            "local/wanted.json": json.dumps(wanted),
            "local/agent.cfg": AGENT,
            "etc/hosts": "127.0.0.1 localhost\n",
            "etc/rabbitmq/enabled_plugins": "[rabbitmq_peer_discovery_consul].\n",
            "etc/rabbitmq/rabbitmq.conf": _config(node),
            "var/lib/rabbitmq/.erlang.cookie": "cookie",
        }
        for path, text in files.items():
            (node.root / path).parent.mkdir(exist_ok=True)
            (node.root / path).write_text(text)
        (node.home / ".erlang.cookie").chmod(0o400)
        run(
            "chroot",
            str(node.root),
            "chown",
            "-R",
            "rabbitmq:",
            "/var/lib/rabbitmq",
            "/etc/rabbitmq",
        )
        command = ["haproxy", "-db", "-q", "-f", str(node.root / "local/agent.cfg")]
        self._agents.append(subprocess.Popen(["ip", "netns", "exec", node.space, *command]))

    def tear(self, name: str, dice: random.Random) -> str:
        """Damage what RabbitMQ does not sync, on a node that is off."""
        data = self.nodes[name].home / "mnesia"
        unsynced = sorted((*data.glob("**/recovery.dets"), *data.glob("*/LATEST.LOG")))
        done = [tear(file, dice) for file in unsynced if dice.random() < 0.5]
        for log in sorted(data.glob("*/quorum/*/*.wal"))[-1:]:
            # Confirmed messages are synced; an append after them may not have reached the disk.
            with log.open("ab") as file:
                done.append(f"{file.write(bytes(dice.choice((0, 7, 4096))))} zeros after the WAL")
        return ", ".join(filter(None, done))

    def ruin(self, name: str) -> None:
        """Damage Raft's metadata on a node that is off: its server cannot start any more."""
        for file in self.nodes[name].home.glob("mnesia/*/quorum/*/meta.dets"):
            file.write_bytes(bytes(file.stat().st_size))

    def wait_for(self, seconds: float = 300) -> None:
        """Until all three serve."""
        wait_for(
            lambda: self.serving() == [*NAMES], what="all three serve", deadline=seconds, interval=1
        )

    def client(self, *words: str) -> subprocess.Popen[str]:
        """See `client.py`."""
        command = [sys.executable, str(Path(__file__).with_name("client.py")), *words]
        return subprocess.Popen(
            ["ip", "netns", "exec", self.hub, *command],
            stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True,
        )  # fmt: skip


def server_below(pid):
    """The process id of the Erlang VM among a process's descendants."""
    if Path(f"/proc/{pid}/comm").read_text().startswith("beam"):
        return pid
    files = Path(f"/proc/{pid}/task").glob("*/children")
    children = (int(each) for file in files for each in file.read_text().split())
    return next(filter(None, map(server_below, children)), None)


def _environment(node: Node) -> str:
    variables = {
        "PYTHONPATH": "/local",
        "HOME": "/var/lib/rabbitmq",
        "NOMAD_ADDR_health": f"{node.address}:{HEALTH}",
        "RABBITMQ_NODENAME": f"rabbit@{node.address}",
        "RABBITMQ_USE_LONGNAME": "true",
        "RABBITMQ_LOGS": "-",
    }
    for line in (ROOT / "jobs/rabbitmq/templates/env").read_text().splitlines():
        name, _, value = line.partition("=")
        if name.endswith("_ERL_ARGS"):
            variables[name] = value.strip('"')
    return "".join(f"export {name}='{value}'\n" for name, value in variables.items())


def _config(node: Node) -> str:
    """The clustering lines of the job's template."""
    template = (ROOT / "jobs/rabbitmq/templates/rabbitmq.conf").read_text()
    lines = [
        line.replace('{{ env "NOMAD_IP_amqp" }}', node.address)
        for line in template.splitlines()
        if line.startswith("cluster_") and "acl_token" not in line
    ]
    return "\n".join([*lines, "loopback_users = none", ""])
