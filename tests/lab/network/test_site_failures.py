"""A project that uses every network service goes through a drain and a power loss."""

from contextlib import ExitStack

import pytest

from tests.lab.everyday import forget_failures, shown
from tests.lab.network import project
from tests.lab.network.outside import HOST_BEHIND
from tests.lab.network.project import MARKS, pair

pytestmark = MARKS
CONNECTIONS = 4


@pytest.fixture(scope="module")
def mall(cloud, tmp_path_factory):
    """Its removal has to delete a load balancer, a firewall, a tunnel and a gateway."""
    with project.founded(cloud, "mall", tmp_path_factory.mktemp("mall")) as made:
        made.launch("till", "--shared-ip", "--open=80")
        yield made


def test_everything_survives_the_power_loss_of_its_host(cloud, mall, office, laptop, tmp_path):
    till, (member,) = mall.vms["till"], office.serve(8001)
    balancer = mall.lb("add", "door", "--port=80", f"--to={member}")
    mall.bob("vpn", "config", "laptop", "--file", tmp_path / "mall.conf")
    mall.bob("firewall", "add", "reject", "80", "--from", laptop.address)
    mall.connect(office)
    laptop.wireguard(tmp_path / "mall.conf")
    (gateway,) = cloud.openstack().network.ports(project_id=mall.id, name="wireguard")
    groups = f"lb-{balancer['id']}", f"wg-{gateway.id}"
    victim = project.spare_host(cloud, dict(pair(cloud, groups[0])))
    others = [each.name for each in cloud.lab.sandbox.nodes if each.name != victim]
    if shown(cloud, "till")["host"] == victim:
        cloud.bob("vm", "move", "till", others[0])
    for each in groups:
        project.make_master(cloud, each, victim)
    project.move_router(cloud, mall.router, victim)

    def check():
        office.await_page(f"http://{balancer['address']}/")
        assert office.await_page(f"http://{till['address']}/") == "till"
        assert laptop.get(f"http://{till['address']}/") == ""
        assert office.await_page(f"http://{till['inside']}/", "--interface", HOST_BEHIND) == "till"
        assert laptop.await_page(f"http://{till['inside']}/") == "till"

    check()
    print("before:", victim, [pair(cloud, each) for each in groups])
    forget_failures(cloud, victim)
    with ExitStack() as outage:
        with office.loading(balancer["address"]) as load, project.apis_down(cloud, others):
            outage.enter_context(cloud.without(victim))
            check()
        print("power loss of the load balancer and its router:", load)
        assert load.requests > 10 * load.errors
        for each in groups:
            assert sorted(dict(pair(cloud, each, without=victim))) == others
        check()
    assert mall.ssh("till", "cat /w/health") == "till"
    assert "bns" not in cloud.lab.on(victim, "ip netns; ovs-vsctl list-ports br-int")
    check()


def test_a_drain_resets_each_connection_at_most_once(cloud, mall, office):
    with mall.balancer("gate", "--port=80", "--to", *office.serve(8001)) as made:
        host = project.spare_host(cloud, dict(pair(cloud, group := f"lb-{made['id']}")))
        project.make_master(cloud, group, host)
        office.await_page(f"http://{made['address']}/")
        try:
            with office.loading(made["address"], connections=CONNECTIONS) as load:
                cloud.bob("maintain", host, "--yes", "--leave-vms", "--accept=last-instance")
                pair(cloud, group, without=host)
            assert "bns" not in cloud.lab.on(host, "ip netns")
        finally:
            cloud.bob("maintain", host, "--off", "--yes")
    print("drain:", load)
    assert load.errors <= CONNECTIONS < load.requests
