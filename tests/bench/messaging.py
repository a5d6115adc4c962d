"""RabbitMQ's cost for each kind of reply and fanout queue, and RPC after the loss of a host.

python -m tests.bench.messaging [KIND...]

Three hosts run RabbitMQ alone. Epoxy's oslo.messaging runs 30 RPC servers and clients on n1.
They connect to n2 and n3, and n2 loses power.
"""

import json
import subprocess
import sys
import time
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from bob.sandbox.equipment import Equipment
from tests.bench import idle
from tests.lab.clouds import Cloud
from tests.lab.harness import Lab
from tests.lab.sandboxes import sandboxes

QUORUM = "rabbit_transient_quorum_queue=true"
KINDS = {
    "quorum": QUORUM,
    "classic": "enable_cancel_on_failover=true",
    "streams": f"{QUORUM}&rabbit_stream_fanout=true&use_queue_manager=true"
    "&rabbit_qos_prefetch_count=50",
}
COMMON = "rabbit_quorum_queue=true&heartbeat_timeout_threshold=20&rabbit_interval_max=5"
IMAGES = ("rabbitmq", "osbase")
CLIENT = Path(__file__).with_name("messaging_client.py")
CALLS = 300


@contextmanager
def client(cloud, kind):
    def control(*words):
        cloud.in_container("rabbitmq", "rabbitmq", "rabbitmqctl", *words)

    def ask(command):
        print(command, file=process.stdin, flush=True)
        return json.loads(process.stdout.readline())

    control("add_vhost", kind)
    control("set_permissions", "-p", kind, "bob", ".*", ".*", ".*")
    image = f"{cloud.lab.sandbox.layout.registry_address}/bob/osbase:trixie"
    options = f"--name={kind}", "-i", "--network=host", "--env=OSLO_LOCK_PATH=/tmp"
    argv = ["docker", "run", *options, image, "timeout", "900", "python3", "-c", CLIENT.read_text()]
    login, others = f"bob:{cloud.messages().password}", cloud.lab.sandbox.nodes[1:]
    brokers = ",".join(f"{login}@{node.addresses['mgmt']}" for node in others)
    url = f"rabbit://{brokers}/{kind}"
    with subprocess.Popen(
        cloud.lab.sandbox.ssh_command("n1", argv),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as process:
        try:
            print(f"{url}?{COMMON}&{KINDS[kind]}", file=process.stdin)
            yield ask
        finally:
            cloud.lab.run("n1", ["docker", "rm", "--force", kind])
    control("delete_vhost", kind)


def measure(cloud, kind):
    def cpu_seconds(command):
        with idle.profile(cloud.lab.sandbox) as used:
            began = time.monotonic()
            ask(command)
        return used["rabbitmq"] / 100 * (time.monotonic() - began)

    with client(cloud, kind) as ask:
        declared, call = cpu_seconds("start"), cpu_seconds("calls") / CALLS
        rest = idle.measure(cloud.lab.sandbox)["rabbitmq"]
        print(f"{kind}: declaring {declared:.1f} s, a call {call * 1000:.1f} ms, idle {rest:.1f} %")
        with cloud.without("n2"):
            print(f"  after a power loss: {ask('check')}")
        print(f"  after the host's return: {ask('check')}", flush=True)


def main(kinds):
    with TemporaryDirectory() as home, sandboxes() as bring_up:
        cloud = Cloud(Lab(bring_up("messaging", 3, Equipment(one_nic=True)), Path(home)))
        cloud.bring_up("rabbitmq", images=IMAGES)
        for kind in kinds or KINDS:
            measure(cloud, kind)


if __name__ == "__main__":
    main(sys.argv[1:])
