"""A VM keeps its volume after an interrupted move. Its project is not that of compute HA."""

from contextlib import suppress

import pytest
from keystoneauth1.exceptions import ClientException
from openstack.exceptions import HttpException

from bob.cloud import defaults
from tests.lab import tiny_guest
from tests.lab.everyday import MARKS, forget_failures
from tests.lab.harness import LONG, await_true

pytestmark = MARKS
HOST = "n2"


class Vm:
    """A VM of the project `service` with a volume. Its requests to Cinder are like Nova's."""

    def __init__(self, cloud):
        self.lab, self.admin = cloud.lab, cloud.openstack()
        password = cloud.bob("config", "get", "nova", "--reveal", "service_password").strip()
        self.api = self.admin.connect_as(username="nova", password=password, project_name="service")
        self.volume = self.api.create_volume(1, wait=True, timeout=LONG).id
        self.server = self.api.compute.create_server(
            name="keeper", networks="none", availability_zone=f"nova:{HOST}",
            flavor_id=defaults.ensure_size(self.admin, defaults.Size(1, 128, 1)).id,
            image_id=tiny_guest.image(self.admin).id,
        )  # fmt: skip

    def cinder(self, method, path, **more):
        headers = {"X-Service-Token": self.api.auth_token}
        return self.api.block_storage.request(
            path, method, microversion="3.44", headers=headers, raise_exc=True, **more
        )

    def attachments(self):
        found = self.cinder("GET", f"/attachments?volume_id={self.volume}").json()["attachments"]
        return {each["id"]: each["status"] for each in found}

    def await_volume(self, hosts):
        """Wait until it runs on one of these hosts, and Nova, Cinder and QEMU have its volume."""

        def settled():
            with suppress(ClientException, HttpException):  # the API may be failing over
                found = self.api.compute.get_server(self.server.id)
                done = found.status == "ACTIVE" and not found.task_state
                return done and found.compute_host in hosts and found

        server = await_true(settled, what="the running VM", deadline=LONG, interval=2)
        (used,) = self.api.compute.volume_attachments(server)
        assert self.attachments() == {used.attachment_id: "attached"}
        assert self.api.block_storage.get_volume(self.volume).status == "in-use"
        assert self.volume in self.lab.on(server.compute_host, f"virsh domblklist {server.id}")


@pytest.fixture(scope="module")
def vm(cloud):
    made = Vm(cloud)
    nova, cinder = made.api.compute, made.api.block_storage
    try:
        nova.wait_for_server(made.server, wait=LONG)
        nova.create_volume_attachment(made.server, made.volume)
        cinder.wait_for_status(cinder.get_volume(made.volume), "in-use", wait=LONG)
        yield made
    finally:
        made.api.delete_server(made.server.id, wait=True, timeout=LONG)
        made.api.delete_volume(made.volume, timeout=LONG)


def test_a_reboot_after_a_failed_move_restores_a_deleted_attachment(vm):
    """Nova deletes the attachment if its last request to Cinder fails."""
    nova = vm.admin.compute

    def has_failed():
        moves = nova.migrations(server_id=vm.server.id)
        failed = any(each.status == "error" for each in moves)
        return failed and not nova.get_server(vm.server.id).task_state

    move = {"os-migrateLive": {"host": HOST, "block_migration": "auto"}}
    nova.post(f"/servers/{vm.server.id}/action", json=move, microversion="2.68", raise_exc=True)
    await_true(has_failed, what="the refusal of its own host", deadline=LONG, interval=1)
    (only,) = vm.attachments()
    vm.cinder("DELETE", f"/attachments/{only}")
    nova.reboot_server(vm.server, "HARD")
    vm.await_volume({HOST})


def test_the_attachment_of_an_interrupted_live_migration_blocks_no_evacuation(cloud, vm):
    target = {"instance_uuid": vm.server.id, "volume_uuid": vm.volume, "connector": {"host": "n3"}}
    vm.cinder("POST", "/attachments", json={"attachment": target})
    assert sorted(vm.attachments().values()) == ["attached", "attaching"]
    forget_failures(cloud, HOST)
    with cloud.without(HOST):
        vm.await_volume({"n1", "n3"})
