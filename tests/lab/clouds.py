"""OpenStack and what it needs on real hosts, as an operator deploys it, and ways to ask it."""

from __future__ import annotations

import json
import os
import shlex
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import amqp
import openstack

import bob.sandbox
from bob.clients.consul import ServiceInstance
from bob.clients.nomad import Allocation
from bob.cloud import defaults, guest
from bob.paths import state_dir
from bob.sandbox.equipment import Equipment
from bob.sandbox.record import Sandbox
from tests.lab.end_state import consul, nomad
from tests.lab.harness import LONG, Lab, await_true, power
from tests.lab.sandboxes import name_for, sandboxes

REDUCED = Path(__file__).parents[2] / "scripts/reduced-cloud.sh"
IMAGES = ("glance", "keystone", "mariadb", "memcached", "placement", "rabbitmq", "redis")
SERVICES = (
    "demo", "glance", "keepalived", "keystone", "memcached", "page", "placement", "rabbitmq",
    "redis", "vm",
)  # fmt: skip
BUILD_SECONDS = 1500.0  # an empty cache: debootstrap and packages on a slow, shared machine
DEPLOY_SECONDS = 1200.0
SMALL = ("--memory", "512MB", "--disk", "4")  # of a virtual machine
# `Messages.take` requeues, and RabbitMQ 4 drops a message after 20 deliveries by default.
QUORUM = {"x-queue-type": "quorum", "x-delivery-limit": 1_000_000}

# Run in a container that has the library: argv is the host, the password, and what to do.
MESSAGES = """
import sys, amqp
host, password, action, *text = sys.argv[1:]
with amqp.Connection(f"{host}:5672", userid="bob", password=password, confirm_publish=True,
                     connect_timeout=5, read_timeout=20, write_timeout=20) as connection:
    channel = connection.channel()
    channel.queue_declare("lab", durable=True, auto_delete=False,
                          arguments={"x-queue-type": "quorum"})
    if action == "send":
        channel.basic_publish_confirm(amqp.Message(text[0], delivery_mode=2), routing_key="lab")
    else:
        message = channel.basic_get("lab", no_ack=True)
        print(message.body if message else "")
"""


@dataclass(frozen=True)
class Cloud:
    """A cluster with services; `lab` runs the operator's commands."""

    lab: Lab
    retries: int = 0
    """How often OpenStack's client repeats a request that got status 503."""

    @property
    def shared(self) -> str:
        """The address that moves."""
        return self.lab.sandbox.layout.shared_address

    @property
    def inventory(self) -> Path:
        """The file that `bob init` wrote or was given."""
        found = self.lab.inventory.with_name("found.yaml"), self.lab.state.parent / "cluster.yaml"
        return next(filter(Path.exists, found), self.lab.inventory)

    def bob(self, *words: str, code: int = 0, seconds: float = DEPLOY_SECONDS) -> str:
        """What a command prints."""
        found = self.lab.bob(*words, "--cluster", self.lab.sandbox.name, code=code, seconds=seconds)
        return str(found.stdout)

    def asked(self, *words: str) -> Any:
        """What a command prints as JSON."""
        return json.loads(self.bob(*words, "-o", "json"))

    def launch(self, key: str, *words: str) -> dict[str, Any]:
        """One small VM."""
        (machine,) = self.asked("launch", "--key", key, *SMALL, *words)["machines"]
        return machine

    def bring_up(self, *services: str, images: tuple[str, ...] = IMAGES) -> dict[str, Any]:
        """Images into the registry, one cluster, one address, and services on it."""
        self.lab.bob("images", "build", *images, seconds=BUILD_SECONDS)
        self.lab.bob("images", "push", *images, "--sandbox", self.lab.sandbox.name)
        self.lab.trust_this_machine()
        self.lab.init()
        self.bob("config", "set", "keepalived", f"address={self.shared}", "--yes")
        found: dict[str, Any] = self.asked("deploy", *services, "--yes")
        return found

    @contextmanager
    def without(self, host: str) -> Iterator[None]:
        """It has no power for a while. Then its services begin anew, which keeps the others from
        answering for minutes here: that is waited for."""
        power(self.lab.sandbox, [host], "off")
        try:
            yield
        finally:
            power(self.lab.sandbox, [host], "on")
            self.lab.sound(deadline=3 * LONG)

    def environment(self) -> dict[str, str]:
        """What `bob shellenv --openstack` exports for OpenStack's programs."""
        lines = [shlex.split(line) for line in self.bob("shellenv", "--openstack").splitlines()]
        pairs = (words[1].partition("=") for words in lines if words[0] == "export")
        return {name: value for name, _, value in pairs if name.startswith("OS_")}

    def openstack(self) -> openstack.connection.Connection:
        """OpenStack's own client, logged in as admin, through the entry."""
        given = self.environment()
        return openstack.connect(
            load_envvars=False,
            load_yaml_config=False,
            auth_url=given["OS_AUTH_URL"],
            username=given["OS_USERNAME"],
            password=given["OS_PASSWORD"],
            project_name=given["OS_PROJECT_NAME"],
            user_domain_id=given["OS_USER_DOMAIN_ID"],
            project_domain_id=given["OS_PROJECT_DOMAIN_ID"],
            region_name=given["OS_REGION_NAME"],
            cacert=given.get("OS_CACERT"),
            connect_retries=5,  # the entry's address may move while its host is busy
            status_code_retries=self.retries,
        )

    def ask_instance(self, instance: ServiceInstance, path: str, headers: dict[str, str]) -> str:
        """GET from an API past the load balancer, on its own host: the answer, or the error."""
        lines = "".join(f"{name}: {value}\n" for name, value in headers.items())
        url = f"https://{instance.address}:{instance.port}{path}"
        argv = self.lab.sandbox.ssh_command(instance.node, ["curl", "-fksS", "-H", "@-", url])
        done = subprocess.run(argv, input=lines.encode(), capture_output=True, timeout=LONG)
        return (done.stdout + done.stderr).decode()

    def instances(self, service: str) -> tuple[ServiceInstance, ...]:
        """Those that pass their checks."""
        return tuple(each for each in consul(self.lab).catalog.service(service) if each.passing)

    def allocations(self, job: str) -> dict[str, Allocation]:
        """Those that run and are to run, by id."""
        found = nomad(self.lab).state.allocations(job)
        return {each.id: each for each in found if each.running and each.desired == "run"}

    def in_container(self, job: str, task: str, *argv: str, without: str = "") -> str:
        """Output of a command in the task of one instance, on any node but `without`."""
        found = [a for a in self.allocations(job).values() if a.node_name != without]
        container = f"{task}-{found[0].id}"
        return self.lab.run(found[0].node_name, ["docker", "exec", container, *argv])

    def message(self, host: str, *action: str, without: str = "") -> str:
        """Send or take a message at the RabbitMQ node of a host."""
        password = self.bob("config", "get", "rabbitmq", "--reveal", "password").strip()
        argv = ("python3", "-c", MESSAGES, host, password, *action)
        return self.in_container("keystone", "keystone", *argv, without=without).strip()

    def messages(self) -> Messages:
        """A client that may do everything."""
        password = self.bob("config", "get", "rabbitmq", "--reveal", "password").strip()
        return Messages(self.lab, password)

    def holders(self) -> set[str]:
        """The nodes that have the shared address."""
        look = f"ip -4 -oneline address show to {self.shared}"
        names = [node.name for node in self.lab.sandbox.nodes]
        return {name for name in names if self.lab.on(name, look, check=False).strip()}


def given() -> Cloud | None:
    """The cloud of the sandbox that BOB_TESTS_CLOUD names."""
    name = os.environ.get("BOB_TESTS_CLOUD")
    return Cloud(Lab(Sandbox.load(name), state_dir())) if name else None


@contextmanager
def given_or_new(word: str, hosts: int = 3) -> Iterator[Cloud]:
    """A new one is removed afterwards."""
    if ready := given():
        yield ready
        return
    with TemporaryDirectory() as home, sandboxes() as bring_up:
        yield of_bare_hosts(
            Lab(bring_up(word, hosts, Equipment()), Path(home, "state")), Path(home)
        )


@contextmanager
def given_or_reduced(word: str, *options: str) -> Iterator[Cloud]:
    """Yield the cloud of BOB_TESTS_CLOUD, or a new one as `make cloud` builds it."""
    if ready := given():
        yield ready
        return
    name = name_for(word)
    with TemporaryDirectory() as state:
        try:
            environment = {**os.environ, "BOB_STATE": state}
            subprocess.run(
                [REDUCED, name, *options], env=environment, check=True, timeout=2 * BUILD_SECONDS
            )
            yield Cloud(Lab(Sandbox.load(name), Path(state)))
        finally:
            bob.sandbox.down(name)


def of_bare_hosts(lab: Lab, home: Path, *words: str, https_only: bool = False) -> Cloud:
    """By the commands of the README; Bob tries it with a virtual machine of its own."""
    hosts = [f"root@{node.addresses['mgmt']}" for node in lab.sandbox.nodes]
    key = ("--key", str(lab.key), "--file", str(home / "cluster.yaml"))
    lab.bob("init", *hosts, *key, "--cluster", lab.sandbox.name, "--yes")
    made = Cloud(lab)
    if https_only:
        made.bob("config", "set", "haproxy", "plain_http=false", "--yes")
    made.bob("deploy", "cloud", *words, "--yes", seconds=2 * BUILD_SECONDS)
    return made


def new_key(folder: Path) -> str:
    """The file of a key for virtual machines."""
    file = folder / "id_ed25519"
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", file], check=True)
    return str(file)


@contextmanager
def behind_router(
    cloud: Cloud, key: str, upgraded: Cloud | None = None
) -> Iterator[tuple[dict[str, Any], str]]:
    """Yield a VM with a floating IP, and its router's host, which is another. `upgraded` removes
    the VM if the block upgrades Bob."""
    api = cloud.openstack()
    outside = defaults.find_network(api)
    network = api.network.create_network(name="office")
    subnet = api.network.create_subnet(
        network_id=network.id, ip_version=4, cidr="192.168.5.0/24", name="office"
    )
    router = api.network.create_router(
        name="office", external_gateway_info={"network_id": outside.id}
    )
    api.network.add_interface_to_router(router, subnet_id=subnet.id)
    host = await_true(
        lambda: _router_host(api, router), what="the router works", deadline=LONG, interval=2.0
    )
    elsewhere = next(node.name for node in cloud.lab.sandbox.nodes if node.name != host)
    server = api.compute.create_server(
        name="inside", image_id=defaults.find_image(api, defaults.own_image(api)).id,
        key_name=defaults.ensure_key(api, Path(f"{key}.pub").read_text()),
        flavor_id=defaults.ensure_size(api, defaults.Size(1, 512, 4)).id,
        networks=[{"uuid": network.id}], security_groups=[{"name": defaults.ensure_group(api)}],
        availability_zone=f"nova:{elsewhere}", metadata={guest.FINISHED: "yes"},
    )  # fmt: skip
    api.compute.wait_for_server(server, wait=LONG)
    (port,) = api.network.ports(device_id=server.id)
    floating = api.network.create_ip(floating_network_id=outside.id, port_id=port.id)
    machine = {"address": floating.floating_ip_address}
    await_true(lambda: said(machine, key, "hostname"), what="it answers", deadline=2 * LONG)
    yield machine, host
    (upgraded or cloud).bob("vm", "rm", "inside", "--yes")
    api.network.delete_ip(floating)
    api.network.remove_interface_from_router(router, subnet_id=subnet.id)
    api.network.delete_router(router)
    api.network.delete_network(network)


def _router_host(api: Any, router: Any) -> str:
    """Where the router works; on others it waits."""
    agents = api.network.routers_hosting_l3_agents(router)
    return next((str(agent.host) for agent in agents if agent.ha_state == "active"), "")


def said(
    machine: dict[str, Any], key: str, command: str, seconds: float = 60, user: str = "debian"
) -> str:
    """What a command prints there; "" when nobody can log in."""
    try:
        done = subprocess.run(
            ["ssh", "-i", key, "-o", "BatchMode=yes", "-o", "ConnectTimeout=20",
             "-o", "StrictHostKeyChecking=no", "-o", "UserKnownHostsFile=/dev/null",
             f"{user}@{machine['address']}", command],
            capture_output=True, text=True, timeout=seconds, check=False,
        )  # fmt: skip
    except subprocess.TimeoutExpired:  # its host went away under the session
        return ""
    return done.stdout.strip()


@dataclass(frozen=True)
class Messages:
    """A client of the cluster's RabbitMQ, also while nothing else answers."""

    lab: Lab
    password: str

    def connect(self, node: str) -> amqp.Connection:
        """A sent message is known to be kept when `send` returns."""
        address = self.lab.sandbox.node(node).addresses["mgmt"]
        return amqp.Connection(
            f"{address}:5672", userid="bob", password=self.password, confirm_publish=True,
            connect_timeout=5, read_timeout=20, write_timeout=20,
        )  # fmt: skip

    def send(self, node: str, queue: str, texts: list[str]) -> None:
        with self.connect(node) as connection:
            channel = connection.channel()
            channel.queue_declare(queue, durable=True, auto_delete=False, arguments=QUORUM)
            for text in texts:
                message = amqp.Message(text, delivery_mode=2)
                channel.basic_publish_confirm(message, routing_key=queue)

    def take(self, node: str, queue: str) -> list[str] | None:
        """All messages; None while the node cannot give them."""
        found: list[str] = []
        try:
            with self.connect(node) as connection:
                channel = connection.channel()
                while message := channel.basic_get(queue, no_ack=False):
                    found.append(message.body)
        except (OSError, amqp.AMQPError):
            return None
        return found


def say_to(address: str, port: int, text: bytes, seconds: float = 120.0) -> bytes:
    """The line that a TCP port answers."""
    with socket.create_connection((address, port), timeout=seconds) as connection:
        connection.sendall(text)
        with connection.makefile("rb") as lines:
            return lines.readline()


def ask_redis(password: str, address: str, *words: str) -> str:
    """What an instance of Redis answers; "" when it does not."""
    done = subprocess.run(
        ["redis-cli", "-h", address, *words], capture_output=True, text=True, timeout=30,
        env={**os.environ, "REDISCLI_AUTH": password}, check=False,
    )  # fmt: skip
    return done.stdout.strip()
