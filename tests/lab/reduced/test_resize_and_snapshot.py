"""Resize and snapshots keep a VM's data, and give nobody more access."""

from __future__ import annotations

import pytest

from bob.cloud import defaults
from tests.lab.clouds import BUILD_SECONDS, Cloud, said
from tests.lab.harness import LONG, await_true

pytestmark = [
    pytest.mark.services,
    pytest.mark.alone,
    pytest.mark.full,
    pytest.mark.timeout(3 * BUILD_SECONDS),
]
SCRATCH = "/var/lib/nova/transfer-test"
IN_IMAGE = "nsenter -m -r -t $(systemctl show --value -p MainPID nova-compute)"


def test_a_vm_keeps_its_data_through_a_migration_a_resize_and_a_snapshot(
    cloud: Cloud, key: str
) -> None:
    api, vm = cloud.openstack(), cloud.launch(key)

    def read(machine: dict[str, str], command: str) -> str:
        return await_true(lambda: said(machine, key, command), what=command, deadline=2 * LONG)

    def confirm() -> None:
        server = api.compute.get_server(vm["id"])
        api.compute.wait_for_server(server, "VERIFY_RESIZE", interval=3, wait=2 * LONG)
        api.compute.confirm_server_resize(server)
        api.compute.wait_for_server(api.compute.get_server(vm["id"]), interval=3, wait=LONG)

    read(vm, "echo kept | sudo tee /kept && sudo sync")
    api.compute.migrate_server(vm["id"])
    confirm()
    assert api.compute.get_server(vm["id"]).compute_host != vm["host"]
    api.compute.resize_server(vm["id"], defaults.ensure_size(api, defaults.Size(1, 512, 5)))
    confirm()
    assert read(vm, "cat /kept; lsblk -dnro SIZE /dev/vda").split() == ["kept", "5G"]
    snapshot = api.compute.create_server_image(vm["id"], "kept", wait=True, timeout=2 * LONG)
    cloud.bob("vm", "rm", vm["name"], "--yes")
    copy = cloud.launch(key, "--image", "kept", "--disk", "5")
    assert read(copy, "cat /kept") == "kept"
    cloud.bob("vm", "rm", copy["name"], "--yes")
    api.image.delete_image(snapshot.id)


def test_a_user_cannot_point_an_image_at_other_data(cloud: Cloud) -> None:
    api = cloud.openstack()
    url = defaults.find_image(api, defaults.IMAGE).direct_url
    new = {"name": "stolen", "disk_format": "raw", "container_format": "bare"}
    path = f"/images/{api.image.post('/images', json=new).json()['id']}"
    patch = [{"op": "add", "path": "/locations/-", "value": {"url": url, "metadata": {}}}]
    headers = {"Content-Type": "application/openstack-images-v2.1-json-patch"}
    answers = [
        api.image.patch(path, json=patch, headers=headers).status_code,
        api.image.post(f"{path}/locations", json={"url": url}).status_code,
    ]
    assert answers == [403, 403]
    api.image.delete(path)


def test_local_disks_and_directories_are_copied_through_libvirt(cloud: Cloud) -> None:
    address = cloud.lab.sandbox.node("n2").addresses["mgmt"]
    uri = f"qemu+tls://{address}/system?no_sanity=1&pkipath=/etc/bob/libvirt"
    sums = f"cd {SCRATCH} && find . -type f | sort | xargs sha256sum"

    def transfer(*words: str) -> None:
        cloud.lab.on("n1", f"{IN_IMAGE} python3 /etc/bob/transfer.py '{uri}' {' '.join(words)}")

    cloud.lab.on(
        "n1",
        f"mkdir -p {SCRATCH}/tpm/state && cd {SCRATCH} && head -c 20000001 /dev/urandom >disk"
        " && echo key >tpm/state/file",
    )
    for _ in range(2):
        transfer("mkdir", SCRATCH)
        transfer("push", f"{SCRATCH}/disk", f"{SCRATCH}/disk")
        transfer("push", f"{SCRATCH}/tpm", SCRATCH)
    before = cloud.lab.on("n1", sums)
    assert cloud.lab.on("n2", sums) == before
    cloud.lab.on("n1", f"rm {SCRATCH}/disk")
    transfer("pull", f"{SCRATCH}/disk", f"{SCRATCH}/disk")
    assert cloud.lab.on("n1", sums) == before
    transfer("rmtree", SCRATCH)
    cloud.lab.on("n2", f"! test -e {SCRATCH} && ! virsh pool-list --all --name | grep bob-")
    cloud.lab.on("n1", f"rm -r {SCRATCH}")
