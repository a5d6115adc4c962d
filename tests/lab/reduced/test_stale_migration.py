"""A live migration that was requested while nova-compute was down leaves no VM in ERROR."""

from tests.lab.everyday import MARKS, shown, tiny
from tests.lab.harness import LONG, await_true

pytestmark = MARKS


def test_a_migration_that_waited_for_nova_computes_start_is_refused(cloud, key):
    (vm,), nova = tiny(cloud, key, "late"), cloud.openstack().compute
    host, move = shown(cloud, "late")["host"], {"host": None, "block_migration": "auto"}

    def ended():
        states = {each.status for each in nova.migrations(server_id=vm["id"])}
        return bool(states & {"error", "completed"})

    cloud.lab.on(host, "systemctl kill --signal=STOP nova-compute")  # it still counts as up
    try:
        action = {"json": {"os-migrateLive": move}, "microversion": "2.68", "raise_exc": True}
        nova.post(f"/servers/{vm['id']}/action", **action)
    finally:
        cloud.lab.on(host, "systemctl kill --signal=KILL nova-compute")
    await_true(ended, what="the end of the migration", deadline=LONG, interval=2)
    found = nova.get_server(vm["id"])
    assert (found.status, found.task_state, found.compute_host) == ("ACTIVE", None, host)
    assert "has restarted since" in cloud.lab.on(host, "journalctl -u nova-compute --since -10m")
    cloud.bob("vm", "move", "late")
