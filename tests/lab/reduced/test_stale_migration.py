"""A live migration whose request waited for nova-compute's start leaves no VM in ERROR."""

from functools import partial

from tests.lab import day_two
from tests.lab.everyday import MARKS, frozen, request_migration, shown, tiny
from tests.lab.harness import LONG, await_true

pytestmark = MARKS
eventually = partial(await_true, deadline=LONG, interval=0.5)


def has_unread(cloud, host):
    """Return whether more than heartbeats from RabbitMQ wait for a frozen nova-compute."""
    pid = cloud.lab.on(host, "systemctl show --property MainPID --value nova-compute").strip()
    sockets = cloud.lab.on(host, "ss -Htnp state established dport = :5671").splitlines()
    return any(f"pid={pid}," in each and int(each.split()[0]) > 1000 for each in sockets)


def assert_refused(cloud, vm, host, logged):
    api = cloud.openstack()

    def ended():
        states = {each.status for each in api.compute.migrations(server_id=vm["id"])}
        return states & {"error", "completed"}

    def providers():
        return {*api.placement.get(f"/allocations/{vm['id']}").json()["allocations"]}

    eventually(ended, what="the end of the migration")
    found = api.compute.get_server(vm["id"])
    assert (found.status, found.task_state, found.compute_host) == ("ACTIVE", None, host)
    assert logged in cloud.lab.on(host, "journalctl -u nova-compute --since -10m")
    source = api.placement.find_resource_provider(found.hypervisor_hostname).id
    eventually(lambda: providers() == {source}, what="the VM's allocation on its own host")
    cloud.bob("vm", "move", vm["name"])


def test_a_migration_that_waited_for_nova_computes_start_is_refused(cloud, key):
    (vm,), host = tiny(cloud, key, "late"), shown(cloud, "late")["host"]
    with frozen(cloud, host, then="KILL"):
        request_migration(cloud.openstack().compute, vm["id"], None)
    assert_refused(cloud, vm, host, "pre-check error: the source's nova-compute has restarted")


def test_a_migration_whose_source_restarted_after_the_check_is_cancelled(cloud, key):
    (vm,), nova = tiny(cloud, key, "later"), cloud.openstack().compute
    host = shown(cloud, "later")["host"]
    target = next(each for each in day_two.hosts(cloud.lab) if each != host)

    def check(side):
        url = f"/servers/{vm['id']}/os-instance-actions/{action}"
        events = nova.get(url, microversion="2.68").json()["instanceAction"]["events"]
        return next((e for e in events if e["event"].endswith(f"live_migrate_{side}")), {})

    with frozen(cloud, host):
        action = request_migration(nova, vm["id"], target)
        eventually(lambda: check("destination"), what="the target's check")
        eventually(lambda: has_unread(cloud, host), what="the target's question")
        with frozen(cloud, target):
            cloud.lab.on(host, "systemctl kill --signal=CONT nova-compute")
            eventually(lambda: check("source").get("finish_time"), what="the source's check")
            eventually(lambda: has_unread(cloud, target), what="its answer")
            cloud.lab.on(host, "systemctl kill --signal=KILL nova-compute")
            eventually(lambda: not nova.get_server(vm["id"]).task_state, what="its restart")
    assert_refused(cloud, vm, host, f"Cancelling the live migration of {vm['id']}")
