"""Real services of a cloud on three hosts: they answer, roll, scale, and survive a lost host."""

from __future__ import annotations

import json
import os
from typing import Any

import pytest
import requests

from bob.services.catalogue import Catalogue
from tests.lab.clouds import BUILD_SECONDS, SERVICES, Cloud, say_to
from tests.lab.end_state import nomad
from tests.lab.harness import LONG, Factory, Lab, await_true, power
from tests.lab.traffic import asking

pytestmark = [
    pytest.mark.services,
    pytest.mark.alone,
    pytest.mark.full,
    pytest.mark.timeout(2 * BUILD_SECONDS),
]


@pytest.fixture(scope="module")
def cloud(sandbox_factory: Factory, tmp_path_factory: pytest.TempPathFactory) -> Cloud:
    """All services that can run on a small machine."""
    made = Cloud(Lab(sandbox_factory("cloud", 3), tmp_path_factory.mktemp("state")))
    made.bring_up(*SERVICES)
    await_true(lambda: len(made.holders()) == 1, what="one holder", deadline=LONG)
    return made


def answers(url: str) -> bool:
    try:
        return requests.get(url, timeout=2).ok
    except requests.RequestException:
        return False


def lifetime(cloud: Cloud) -> float:
    """Hours that a new token lives."""
    access = cloud.openstack().session.auth.get_access(cloud.openstack().session)
    return round((access.expires - access.issued).total_seconds() / 3600, 2)


def test_keystone_gives_a_token_through_the_entry_and_names_every_service(cloud: Cloud) -> None:
    client = cloud.openstack()
    assert client.authorize()
    assert client.current_user_id

    def public() -> dict[str, str]:
        return {
            entry["name"]: each["url"]
            for entry in cloud.openstack().service_catalog
            for each in entry["endpoints"]
            if each["interface"] == "public"
        }

    entry = f"https://{cloud.shared}"
    await_true(
        lambda: (
            public()
            == {
                "glance": f"{entry}/glance/",
                "keystone": f"{entry}/keystone/v3",
                "placement": f"{entry}/placement/",
            }
        ),
        what="every endpoint is at the shared address",
        deadline=LONG,
    )


def test_an_image_comes_back_as_it_was_sent(cloud: Cloud) -> None:
    client, content = cloud.openstack(), os.urandom(3 * 2**20)
    made = client.create_image("lab", data=content, disk_format="raw", container_format="bare")
    assert client.image.get_image(made.id).status == "active"
    assert client.image.download_image(made.id).content == content
    client.delete_image(made.id, wait=True)


def test_placement_keeps_a_resource_provider(cloud: Cloud) -> None:
    placement = cloud.openstack().placement
    made = placement.create_resource_provider(name="lab")
    assert [each.id for each in placement.resource_providers(name="lab")] == [made.id]
    placement.delete_resource_provider(made)


def test_the_guest_of_the_qemu_driver_answers_on_its_console(cloud: Cloud) -> None:
    (instance,) = cloud.instances("vm")
    assert say_to(instance.address, instance.port, b"\n") == b"BOB-UP\r\n"


def test_a_program_of_the_host_serves_a_page(cloud: Cloud) -> None:
    answer = requests.get(f"http://{cloud.shared}:8080/page/index.html", timeout=5)
    assert answer.text.startswith("Hello from n")


def test_tokens_are_valid_at_every_instance_also_at_a_third_one(cloud: Cloud) -> None:
    token = cloud.openstack().authorize()
    cloud.bob("scale", "keystone", "3", "--yes")
    instances = cloud.instances("keystone")
    assert len({instance.node for instance in instances}) == 3
    headers = {"X-Auth-Token": token, "X-Subject-Token": token}
    for instance in instances:
        assert '"expires_at"' in cloud.ask_instance(instance, "/v3/auth/tokens", headers)
    cloud.bob("scale", "keystone", "2", "--yes")


def test_a_parameter_rolls_its_own_service_only_and_comes_back(cloud: Cloud) -> None:
    others = ("glance", "mariadb", "memcached", "rabbitmq", "redis")
    before = {name: set(cloud.allocations(name)) for name in (*others, "keystone")}
    assert lifetime(cloud) == 1
    with asking(f"http://{cloud.shared}:8080/keystone/v3") as failed:
        cloud.bob("config", "set", "keystone", "token_seconds=7200", "--yes")
    assert failed == []
    assert lifetime(cloud) == 2
    assert not before["keystone"] & set(cloud.allocations("keystone"))
    assert {name: set(cloud.allocations(name)) for name in others} == {
        name: before[name] for name in others
    }
    cloud.bob("config", "rollback", "keystone", "--yes")
    assert lifetime(cloud) == 1


def test_no_secret_is_in_a_job_or_in_consul(cloud: Cloud) -> None:
    client, catalogue = nomad(cloud.lab), Catalogue()
    places = {
        f"job {name}": json.dumps(client.jobs.get(name))
        for name in (job.id for job in client.state.jobs())
    }
    folders = ("config/", "bob/services/", "bob/history/", "bob/ops/")
    for folder in folders:
        found = consul_texts(cloud, folder)
        places |= {f"key {key}": text for key, text in found.items()}
    for name in (*SERVICES, "mariadb"):
        variable = client.variables.get(f"nomad/jobs/{name}")
        for secret in catalogue.service(name).secrets:
            assert variable is not None
            value = variable.items[secret]
            assert [place for place, text in places.items() if value in text] == []


def consul_texts(cloud: Cloud, folder: str) -> dict[str, str]:
    from tests.lab.end_state import consul

    entries = consul(cloud.lab).kv.list(folder)
    return {entry.key: entry.value.decode(errors="replace") for entry in entries}


def test_the_entry_messages_and_the_master_survive_a_host(cloud: Cloud) -> None:
    """The host of the shared address goes under load; it holds a node of RabbitMQ and of redis."""
    (victim,) = cloud.holders()
    amqp = {instance.node: instance.address for instance in cloud.instances("rabbitmq")}
    assert len(amqp) == 3
    assert cloud.message(amqp[victim], "send", "kept", without=victim) == ""
    url = f"http://{cloud.shared}:8080/demo/"
    power(cloud.lab.sandbox, [victim], "off")
    try:
        await_true(lambda: answers(url), what="the entry answers", deadline=LONG)
        (survivor, _) = [name for name in amqp if name != victim]
        await_true(
            lambda: taken(cloud, amqp[survivor], victim) == "kept",
            what="the message is there", deadline=LONG, interval=1.0,
        )  # fmt: skip
        await_true(
            lambda: {m.node for m in cloud.instances("redis-master")} - {victim},
            what="a master of redis", deadline=LONG, interval=0.5,
        )  # fmt: skip
    finally:
        power(cloud.lab.sandbox, [victim], "on")
    cloud.lab.sound()
    await_true(lambda: len(cloud.instances("rabbitmq")) == 3, what="all nodes", deadline=LONG)
    assert cloud.openstack().authorize()


def taken(cloud: Cloud, host: str, victim: str) -> Any:
    """A message; nothing while the queue has no leader yet."""
    try:
        return cloud.message(host, "take", without=victim)
    except AssertionError:  # the command in the container failed
        return None
