"""RabbitMQ keeps its messages and comes back by itself, whichever of its hosts stays away."""

from __future__ import annotations

import json
from contextlib import suppress

import amqp
import pytest

from bob.clients.consul import ServiceInstance
from bob.waiting import sleep
from tests.lab.clouds import BUILD_SECONDS, QUORUM, Cloud, Messages
from tests.lab.harness import LONG, Factory, Lab, await_true, power

pytestmark = [
    pytest.mark.queue,
    pytest.mark.alone,
    pytest.mark.full,
    pytest.mark.timeout(2 * BUILD_SECONDS),
]

WRITTEN_SECONDS = 5.0  # RabbitMQ writes down every two seconds which queues there are


@pytest.fixture(scope="module")
def cloud(sandbox_factory: Factory, tmp_path_factory: pytest.TempPathFactory) -> Cloud:
    """RabbitMQ on three of four hosts."""
    made = Cloud(Lab(sandbox_factory("queue", 4), tmp_path_factory.mktemp("state")))
    made.lab.bob("images", "build", "rabbitmq", seconds=BUILD_SECONDS)
    made.lab.bob("images", "push", "rabbitmq", "--sandbox", made.lab.sandbox.name)
    made.lab.trust_this_machine()
    made.lab.init()
    made.bob("deploy", "rabbitmq", "--yes")
    return made


def serving(cloud: Cloud) -> dict[str, ServiceInstance]:
    """The instances that pass their checks, by node."""
    return {instance.node: instance for instance in cloud.instances("rabbitmq")}


@pytest.fixture(scope="module")
def client(cloud: Cloud) -> Messages:
    return cloud.messages()


def cluster(cloud: Cloud, without: str = "") -> dict[str, list[str]]:
    """Who belongs to the cluster, and who runs."""
    words = ("rabbitmqctl", "--longnames", "cluster_status", "--formatter", "json")
    found = json.loads(cloud.in_container("rabbitmq", "rabbitmq", *words, without=without))
    return {key: sorted(found[key]) for key in ("disk_nodes", "running_nodes")}


@pytest.mark.parametrize("place", range(3))
def test_a_power_cut_loses_no_message_whichever_host_stays_away(
    cloud: Cloud, client: Messages, place: int
) -> None:
    everybody = [node.name for node in cloud.lab.sandbox.nodes]
    await_true(lambda: len(serving(cloud)) == 3, what="all instances", deadline=LONG)
    members = sorted(serving(cloud))
    away, other = members[place], members[place - 1]
    queue, texts = f"without-{away}", [str(number) for number in range(20)]
    client.send(away, queue, texts)
    sleep(WRITTEN_SECONDS)
    power(cloud.lab.sandbox, everybody, "off")
    power(cloud.lab.sandbox, [name for name in everybody if name != away], "on")
    await_true(
        lambda: client.take(other, queue) == texts,
        what="every message is there", deadline=2 * LONG, interval=1.0,
    )  # fmt: skip
    client.send(other, queue, ["later"])
    power(cloud.lab.sandbox, [away], "on")

    def everywhere() -> bool:
        nodes = sorted(serving(cloud))
        found = [sorted(client.take(node, queue) or []) for node in nodes]
        return found == [sorted([*texts, "later"])] * 3

    await_true(everywhere, what="three have them again", deadline=2 * LONG, interval=1.0)


def test_a_service_gets_its_answer_though_the_node_of_its_queue_is_lost(
    cloud: Cloud, client: Messages
) -> None:
    """OpenStack's reply queues are quorum queues, whose leader is where they were declared."""
    await_true(lambda: len(serving(cloud)) == 3, what="all instances", deadline=LONG)
    lost, other, _ = sorted(serving(cloud))
    with client.connect(lost) as connection:
        connection.channel().queue_declare(
            "reply_lab", durable=True, auto_delete=False, arguments=QUORUM
        )

    def answer() -> str | None:
        with (
            suppress(OSError, amqp.AMQPError, amqp.exceptions.MessageNacked),
            client.connect(other) as connection,
        ):
            channel = connection.channel()
            channel.basic_publish_confirm(amqp.Message("yes"), routing_key="reply_lab")
            found = channel.basic_get("reply_lab", no_ack=True)
            return str(found.body) if found else None
        return None

    assert answer() == "yes"
    power(cloud.lab.sandbox, [lost], "off")
    try:
        await_true(lambda: answer() == "yes", what="an answer", deadline=LONG, interval=1.0)
    finally:
        power(cloud.lab.sandbox, [lost], "on")


def test_who_left_is_forgotten_and_who_comes_gets_the_queues(
    cloud: Cloud, client: Messages
) -> None:
    cloud.lab.sound()
    leaver = max(serving(cloud))
    client.send(leaver, "moved", ["kept"])
    cloud.lab.patiently("remove-node", leaver, "--accept", "zone-spread", "--yes")

    def settled() -> bool:
        now = serving(cloud)
        names = sorted(f"rabbit@{instance.address}" for instance in now.values())
        wanted = {"disk_nodes": names, "running_nodes": names}
        return len(now) == 3 and leaver not in now and cluster(cloud) == wanted

    await_true(settled, what="three members, without the one that left", deadline=2 * LONG,
               interval=2.0)  # fmt: skip
    expected = sorted(f"rabbit@{instance.address}" for instance in serving(cloud).values())

    def copies() -> list[str]:
        words = ("rabbitmq-queues", "--longnames", "quorum_status", "moved", "--formatter", "json")
        found = json.loads(cloud.in_container("rabbitmq", "rabbitmq", *words))
        return sorted(each["Node Name"] for each in found)

    await_true(lambda: copies() == expected, what="a copy on each", deadline=LONG, interval=2.0)
    assert client.take(max(serving(cloud)), "moved") == ["kept"]
