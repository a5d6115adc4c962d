"""`bob vm rm` outlasts an outage of Neutron, in which Nova gives up the deletion."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

from tests.lab.everyday import MARKS, frozen, shown, tiny
from tests.lab.harness import LONG, await_true

pytestmark = MARKS


def test_a_deletion_that_nova_has_given_up_is_repeated(cloud, key):
    (vm,), nova, on = tiny(cloud, key, "doomed"), cloud.openstack().compute, cloud.lab.on
    host = shown(cloud, "doomed")["host"]

    def deleting():
        return nova.get_server(vm["id"]).task_state == "deleting"

    def given_up():
        log = on(host, "journalctl -u nova-compute --since -10m")
        return f"{vm['id']}] Setting instance vm_state to ERROR" in log

    with ThreadPoolExecutor(1) as pool:
        with ExitStack() as outage:
            with frozen(cloud, host):
                removal = pool.submit(cloud.bob, "vm", "rm", "doomed", "--yes")
                await_true(deleting, what="the start of the deletion", deadline=LONG, interval=1)
                for ident, each in cloud.allocations("neutron").items():
                    on(each.node_name, f"docker pause neutron-{ident}")
                    outage.callback(on, each.node_name, f"docker unpause neutron-{ident} || true")
                await_true(lambda: not cloud.instances("neutron"), what="the outage", deadline=LONG)
            await_true(given_up, what="the failed deletion", deadline=LONG, interval=1)
        removal.result()
    assert nova.find_server(vm["id"]) is None
    cloud.lab.sound()
