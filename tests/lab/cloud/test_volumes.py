"""Volumes of a cloud: virtual machines write to them, begin on them, and a lost host keeps none."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import openstack
import pytest
import requests

from tests.lab import tiny_guest
from tests.lab.clouds import BUILD_SECONDS, Cloud, said
from tests.lab.harness import LONG, await_true

pytestmark = [
    pytest.mark.services,
    pytest.mark.alone,
    pytest.mark.full,
    pytest.mark.timeout(2 * BUILD_SECONDS),
]
DISK = "/dev/vdb"


@pytest.fixture(scope="module")
def machine(cloud: Cloud, key: str) -> Iterator[dict[str, Any]]:
    made = cloud.launch(key)
    yield made
    cloud.bob("vm", "rm", made["name"], "--yes")


def attached(
    client: openstack.connection.Connection, machine: dict[str, Any], key: str, volume: Any
) -> None:
    server = client.compute.find_server(machine["name"])
    client.attach_volume(server, volume, wait=True, timeout=LONG)
    await_true(
        lambda: said(machine, key, f"test -b {DISK} && echo there") == "there",
        what=f"{machine['name']} has found the disk", deadline=LONG,
    )  # fmt: skip


def detached(client: openstack.connection.Connection, machine: dict[str, Any], volume: Any) -> None:
    server = client.compute.find_server(machine["name"])
    client.detach_volume(server, client.get_volume(volume.id), wait=True, timeout=LONG)


def test_a_volume_becomes_a_qcow2_image_and_a_volume_again(cloud: Cloud) -> None:
    client = cloud.openstack()
    first = client.create_volume(size=1, image=tiny_guest.image(client).id, timeout=LONG)
    upload = {"os-volume_upload_image": {"image_name": "uploaded", "disk_format": "qcow2"}}
    (answer,) = (
        client.block_storage.post(f"/volumes/{first.id}/action", json=upload).json().values()
    )
    image = client.image.get_image(answer["image_id"])
    assert client.image.wait_for_status(image, "active", wait=LONG).virtual_size == 2**30
    second = client.create_volume(size=1, image=image.id, timeout=LONG)
    assert second.is_bootable
    for volume in (first, second):
        client.delete_volume(volume.id, timeout=LONG)
    client.image.delete_image(image)


def test_a_snapshot_has_what_was_written_before_it(
    cloud: Cloud, machine: dict[str, Any], key: str
) -> None:
    client = cloud.openstack()
    first = client.create_volume(size=1, wait=True, timeout=LONG)
    attached(client, machine, key, first)
    write = f"echo {{}} | sudo dd of={DISK} conv=fsync status=none; sudo head -n1 {DISK}"
    assert said(machine, key, write.format("before")) == "before"
    snapshot = client.create_volume_snapshot(first.id, force=True, wait=True, timeout=LONG)
    assert said(machine, key, write.format("after.")) == "after."
    detached(client, machine, first)
    second = client.create_volume(size=1, snapshot_id=snapshot.id, wait=True, timeout=LONG)
    attached(client, machine, key, second)
    assert said(machine, key, f"sudo head -n1 {DISK}") == "before"
    detached(client, machine, second)
    client.delete_volume(second.id, wait=True, timeout=LONG)
    client.delete_volume_snapshot(snapshot.id, wait=True, timeout=LONG)
    client.delete_volume(first.id, wait=True, timeout=LONG)


def test_a_virtual_machine_begins_on_a_volume(
    cloud: Cloud, machine: dict[str, Any], key: str
) -> None:
    client = cloud.openstack()
    like = client.compute.get_server(client.compute.find_server(machine["name"]).id)
    image = client.image.find_image("Debian 13")
    volume = client.create_volume(size=4, image=image.id, wait=True, timeout=LONG)
    server = client.create_server(
        "on-volume", boot_volume=volume.id, terminate_volume=True, key_name=like.key_name,
        flavor=client.compute.find_flavor(like.flavor["original_name"]).id, config_drive=True,
        network=next(iter(like.addresses)), meta=like.metadata,
        security_groups=[group["name"] for group in like.security_groups],
        wait=True, timeout=LONG, auto_ip=False,
    )  # fmt: skip
    ((address, *_),) = server.addresses.values()
    there = {**machine, "address": address["addr"]}
    await_true(
        lambda: said(there, key, "hostname") == "on-volume",
        what="one can log in to it", deadline=2 * LONG, interval=5.0,
    )  # fmt: skip
    client.delete_server(server.id, wait=True, timeout=LONG)
    await_true(lambda: not client.get_volume(volume.id), what="its disk is gone", deadline=LONG)


def test_the_page_of_the_cloud_shows_them(cloud: Cloud, machine: dict[str, Any]) -> None:
    given, page = cloud.environment(), f"http://{cloud.shared}:8080/horizon"
    with requests.Session() as browser:
        browser.get(f"{page}/auth/login/", timeout=60).raise_for_status()
        login = {
            "username": given["OS_USERNAME"], "password": given["OS_PASSWORD"],
            "csrfmiddlewaretoken": browser.cookies["csrftoken"], "region": "default",
        }  # fmt: skip
        browser.post(f"{page}/auth/login/", data=login, timeout=60).raise_for_status()
        found = browser.get(f"{page}/project/instances/", timeout=60)
        assert machine["name"] in found.text


def test_every_volume_has_a_manager_when_a_host_is_lost(cloud: Cloud) -> None:
    volume = cloud.openstack().create_volume(size=1, wait=True, timeout=LONG)
    victim = next(iter(cloud.instances("cinder"))).node

    def deleted() -> bool:
        """A login of its own each time: an old connection leads to the lost host."""
        with suppress(openstack.exceptions.SDKException, requests.RequestException):
            client = cloud.openstack()
            client.delete_volume(volume.id, wait=True, timeout=LONG)
            return client.get_volume(volume.id) is None
        return False

    with cloud.without(victim):
        await_true(deleted, what="the volume is deleted", deadline=2 * LONG, interval=5.0)
