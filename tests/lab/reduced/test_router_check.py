"""The robot's check of routers, run here without its pauses against a real Neutron."""

from bob.census import access
from bob.clients.openstack import Client
from bob.cloud import defaults
from bob.operations.reports import report
from bob.project_services import routers
from tests.lab.end_state import consul, nomad
from tests.lab.everyday import MARKS, run
from tests.lab.harness import LONG, await_true

pytestmark = MARKS
REPORT = "test-router-hosts"


def test_doctor_names_a_router_while_it_is_active_on_no_host(cloud):
    kv, sdk = consul(cloud.lab), cloud.openstack()
    api, neutron = Client(access.login(kv, nomad(cloud.lab), inside=False)), sdk.network
    watcher, gateway = routers.Watcher(kv, REPORT, lambda: api), defaults.find_network(sdk).id
    router = neutron.create_router(name="lonely", external_gateway_info={"network_id": gateway})

    def is_named():
        for _ in range(routers.MISSES):
            watcher.step()
        return router.id in run(cloud, "doctor", "-o", "json").stdout

    def await_active():
        await_true(lambda: routers.is_active(api, router.id), what="it", deadline=LONG, interval=2)
        # The robot's own check may have named it too.
        await_true(lambda: not is_named(), what="no finding", deadline=LONG, interval=10)

    try:
        await_active()
        agents = [each.id for each in neutron.routers_hosting_l3_agents(router)]
        for each in agents:
            neutron.remove_router_from_agent(each, router)
        assert is_named()
        neutron.add_router_to_agent(agents[0], router)
        await_active()
    finally:
        neutron.delete_router(router)
        report(kv, REPORT)
    assert routers.is_active(api, router.id), "a router that was just deleted is no fault"
