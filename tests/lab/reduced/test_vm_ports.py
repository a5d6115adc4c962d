"""A VM gets its network after a missed Neutron event, and after a failed move."""

from bob.cloud import defaults
from bob.keys import CLOUD_AUDIT_KEY
from tests.lab import tiny_guest
from tests.lab.end_state import consul
from tests.lab.everyday import MARKS, forget_failures, run, shown, tiny
from tests.lab.harness import LONG, await_true

pytestmark = MARKS


def test_a_guest_starts_without_neutrons_event(cloud):
    """The event cannot pass Nova's API, which is frozen."""
    api, lab = cloud.openstack(), cloud.lab
    apis = [(each.node_name, f"nova-{each.id}") for each in cloud.allocations("nova").values()]
    server = api.compute.create_server(
        name="unannounced", image_id=tiny_guest.image(api).id,
        flavor_id=defaults.ensure_size(api, defaults.Size(1, 128, 1)).id,
        networks=[{"uuid": defaults.find_network(api).id}], availability_zone="nova:n2",
    )  # fmt: skip

    def runs():
        return "running" in lab.on("n2", f"virsh domstate {server.id}", check=False)

    def signal(name):
        for host, container in apis:
            lab.on(host, f"kill -{name} $(docker top {container} -o pid | tail -n +2)")

    try:
        signal("STOP")
        await_true(runs, what="the guest's start", deadline=LONG / 2, interval=1)
    finally:
        signal("CONT")
    lab.sound()
    api.compute.wait_for_server(server, wait=LONG)
    (port,) = api.network.ports(device_id=server.id)
    assert f"Port {port.id} is active, but" in lab.on("n2", "journalctl -u nova-compute -n 500")


def test_a_port_on_another_host_is_reported_and_rebound(cloud, key):
    (vm,), neutron = tiny(cloud, key, "astray"), cloud.openstack().network
    (port,), host = neutron.ports(device_id=vm["id"]), shown(cloud, "astray")["host"]
    other = "n2" if host == "n3" else "n3"

    def is_named():
        return "astray has a port" in run(cloud, "doctor", "-o", "json").stdout

    def works():
        found = neutron.get_port(port.id)
        return (found.binding_host_id, found.status) == (host, "ACTIVE")

    neutron.update_port(port.id, binding_host_id=other)
    consul(cloud.lab).kv.delete(CLOUD_AUDIT_KEY)  # makes the audit due
    await_true(is_named, what="the finding", deadline=LONG, interval=5)
    cloud.bob("vm", "restart", "--hard", vm["id"])
    await_true(works, what="the port after a reboot", deadline=LONG, interval=1)
    await_true(lambda: not is_named(), what="no finding", deadline=LONG, interval=5)

    cloud.bob("vm", "stop", "astray")
    neutron.update_port(port.id, binding_host_id=other)
    cloud.bob("vm", "start", "astray")
    await_true(works, what="the port after a start", deadline=LONG, interval=1)


def test_an_inactive_binding_blocks_no_migration_and_no_evacuation(cloud, key):
    (vm,), api = tiny(cloud, key, "haunted"), cloud.openstack()
    (port,), first = api.network.ports(device_id=vm["id"]), shown(cloud, "haunted")["host"]
    second = "n2" if first == "n3" else "n3"
    password = cloud.bob("config", "get", "nova", "--reveal", "service_password").strip()
    as_nova = api.connect_as(username="nova", password=password, project_name="service")

    def leave_binding(host):
        body = {"binding": {"host": host}}
        as_nova.network.post(f"/ports/{port.id}/bindings", json=body).raise_for_status()

    def runs_elsewhere():
        return any(vm["id"] in cloud.lab.on(each, "virsh list --uuid") for each in others)

    leave_binding(second)
    cloud.bob("vm", "move", "haunted", second)
    assert shown(cloud, "haunted")["host"] == second
    await_true(
        lambda: len(api.network.get(f"/ports/{port.id}/bindings").json()["bindings"]) == 1,
        what="the end of the migration", deadline=LONG, interval=1,
    )  # fmt: skip
    for each in (others := {"n1", "n2", "n3"} - {second}):
        leave_binding(each)
    forget_failures(cloud, second)
    with cloud.without(second):
        await_true(runs_elsewhere, what="the evacuation", deadline=LONG, interval=2)
    found = api.network.get_port(port.id)
    assert (found.binding_host_id, found.status) == (shown(cloud, "haunted")["host"], "ACTIVE")
