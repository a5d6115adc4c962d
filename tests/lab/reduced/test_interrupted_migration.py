"""A live migration that either host abandons leaves one copy of the VM, where Nova records it."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from functools import partial

import pytest
from keystoneauth1.exceptions import ClientException
from openstack.exceptions import SDKException

from tests.lab import day_two
from tests.lab.clouds import Cloud
from tests.lab.everyday import MARKS, forget_failures, frozen, request_migration, shown, tiny
from tests.lab.harness import LONG, await_true

pytestmark = MARKS
eventually = partial(await_true, deadline=LONG, interval=1)
SOURCE, TARGET = "n2", "n3"
THROTTLE = """nft -f - <<END
table inet throttle {
  chain in {
    type filter hook input priority 0
    tcp dport 49152-49215 ct direction original limit rate over 20 kbytes/second drop
  }
}
END"""


@dataclass
class Migration:
    cloud: Cloud
    vm: str
    volume: str
    since: float

    def copies(self):
        """The hosts that have a process for the VM."""
        listed = partial(self.cloud.lab.on, script="virsh list --uuid")
        return [host for host in day_two.hosts(self.cloud.lab) if self.vm in listed(host)]

    def log(self):
        return self.cloud.lab.on(SOURCE, f"journalctl -u nova-compute --since @{self.since:.0f}")

    def server(self):
        return self.cloud.openstack().compute.get_server(self.vm)

    def start(self):
        self.cloud.lab.on(TARGET, THROTTLE)
        request_migration(self.cloud.openstack().compute, self.vm, TARGET)
        self.await_copy()

    @contextmanager
    def by_command(self, code):
        """Start it with `bob vm move`, and expect this exit code."""
        self.cloud.lab.on(TARGET, THROTTLE)
        with ThreadPoolExecutor() as pool:
            command = pool.submit(self.cloud.bob, "vm", "move", self.vm, TARGET, code=code)
            try:
                self.await_copy()
                yield
            finally:
                self.unthrottle()
            command.result()

    def await_copy(self):
        job = partial(self.cloud.lab.on, SOURCE, f"virsh domjobinfo {self.vm}")
        eventually(lambda: "Memory processed" in job(), what="the copy")

    def unthrottle(self):
        self.cloud.lab.on(TARGET, "nft delete table inet throttle", check=False)

    def switch_over(self):
        self.unthrottle()
        eventually(lambda: self.copies() == [TARGET], what="the switchover")

    @contextmanager
    def unnoticed(self, then="CONT"):
        """Let libvirt finish it while the source's nova-compute is frozen."""
        self.start()
        with frozen(self.cloud, SOURCE, then):
            self.switch_over()
            yield

    def await_server(self, what, holds):
        def asked():
            with suppress(ClientException, SDKException):  # the APIs may be failing over
                return holds(self.server())

        eventually(asked, what=what)

    def await_record(self, host):
        wanted = host, "ACTIVE", None
        self.await_server(host, lambda vm: (vm.compute_host, vm.status, vm.task_state) == wanted)

    def assert_settled(self, host, status):
        api = self.cloud.openstack()
        self.unthrottle()
        self.await_record(host)
        record = max(api.compute.migrations(server_id=self.vm, migration_type="live-migration"),
                     key=lambda each: each.id)  # fmt: skip
        node = api.placement.find_resource_provider(self.server().hypervisor_hostname).id

        def cores(consumer):
            found = api.placement.get(f"/allocations/{consumer}").json()["allocations"]
            return {provider: each["resources"]["VCPU"] for provider, each in found.items()}

        def state():
            records = api.compute.migrations(server_id=self.vm)
            ended = next(each.status for each in records if each.id == record.id)
            return ended, cores(self.vm), cores(record.uuid)

        eventually(lambda: state() == (status, {node: 1}, {}), what="the allocations")
        self.cloud.lab.sound()
        assert self.copies() == [host]
        assert not self.server().is_locked
        assert [each.binding_host_id for each in api.network.ports(device_id=self.vm)] == [host]
        for there in host, TARGET if host == SOURCE else SOURCE:
            if there != host:
                self.cloud.bob("vm", "move", self.vm, there)
            attachments = api.block_storage.get_volume(self.volume).attachments
            assert [each["host_name"] for each in attachments] == [there]


@pytest.fixture
def migration(cloud, key):
    (vm,), api = tiny(cloud, key, "wanderer"), cloud.openstack()
    if shown(cloud, "wanderer")["host"] != SOURCE:
        cloud.bob("vm", "move", "wanderer", SOURCE)
    volume = api.create_volume(1, wait=True)
    api.compute.create_volume_attachment(vm["id"], volume=volume.id)
    api.block_storage.wait_for_status(volume, "in-use", wait=LONG)
    forget_failures(cloud, SOURCE)
    yield (made := Migration(cloud, vm["id"], volume.id, time.time()))
    made.unthrottle()
    cloud.bob("vm", "rm", vm["id"], "--yes")
    api.block_storage.wait_for_status(api.block_storage.get_volume(volume), "available", wait=LONG)
    api.block_storage.delete_volume(volume)


def test_nova_compute_restarts_after_the_switchover(cloud, migration):
    with migration.unnoticed(then="KILL"):
        pass
    migration.await_server("the restart", lambda vm: not vm.task_state)
    cloud.lab.sound()
    assert migration.copies() == [TARGET]
    migration.assert_settled(TARGET, "completed")


def test_the_source_fails_after_the_switchover(cloud, migration):
    migration.start()
    cloud.lab.on(SOURCE, "systemctl kill --signal=STOP nova-compute")
    migration.switch_over()
    with ExitStack() as target:
        # If the APIs must fail over first, it would restart the frozen nova-compute too early.
        target.enter_context(frozen(cloud, TARGET, unit="healthcheck"))
        target.enter_context(frozen(cloud, TARGET))
        with cloud.without(SOURCE):
            migration.await_server("compute HA's lock", lambda vm: vm.is_locked)
            target.close()
            migration.await_record(TARGET)
    migration.assert_settled(TARGET, "completed")


def test_the_source_continues_after_the_takeover(cloud, migration):
    nova = cloud.openstack().compute
    (service,) = nova.services(host=SOURCE, binary="nova-compute")
    with migration.unnoticed():
        nova.update_service_forced_down(service, forced=True)
        try:
            migration.await_record(TARGET)
        finally:
            nova.update_service_forced_down(service, forced=False)
    finished = f"{migration.vm}] Migrating instance to {TARGET} finished successfully"
    eventually(lambda: finished in migration.log(), what="the source's last step")
    migration.assert_settled(TARGET, "completed")


def test_both_nova_computes_restart_after_the_switchover(cloud, migration):
    with ExitStack() as target:
        with migration.unnoticed(then="KILL"):
            target.enter_context(frozen(cloud, TARGET, then="KILL"))
        eventually(
            lambda: f"Not resuming {migration.vm}" in migration.log(), what="the source's start"
        )
        cloud.openstack().compute.reboot_server(migration.vm, "HARD")
        eventually(
            lambda: f"cannot start on {SOURCE}" in migration.log(), what="the refused reboot"
        )
        assert migration.copies() == [TARGET]
    migration.assert_settled(TARGET, "completed")


def test_the_target_misses_the_end_of_the_migration(cloud, migration):
    with (
        migration.by_command(code=0),
        frozen(cloud, TARGET, unit="healthcheck"),
        frozen(cloud, TARGET, then="KILL"),
    ):
        migration.switch_over()
        migration.await_server("the source's timeout", lambda vm: vm.status == "ERROR")
    migration.assert_settled(TARGET, "completed")


def test_nova_compute_restarts_before_the_switchover(cloud, migration):
    with migration.by_command(code=1):
        cloud.lab.on(SOURCE, "systemctl kill --signal=KILL nova-compute")
        eventually(lambda: migration.copies() == [SOURCE], what="the abort")
    migration.assert_settled(SOURCE, "failed")


def test_the_source_fails_before_the_switchover(cloud, migration):
    migration.start()
    with cloud.without(SOURCE):
        migration.await_server("the evacuation", lambda vm: vm.compute_host != SOURCE)
    migration.assert_settled(migration.server().compute_host, "failed")
