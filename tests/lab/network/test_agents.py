"""Bob's changes to Neutron's DHCP and L3 agents."""

from tests.lab.company import eventually
from tests.lab.day_two import hosts
from tests.lab.network.project import MARKS

pytestmark = MARKS


def test_a_metadata_proxy_is_stopped_after_its_namespace_has_gone(cloud):
    neutron = cloud.openstack().network
    network = neutron.create_network(name="isolated")

    def with_proxy():
        search = f"pgrep -f '^haproxy .*{network.id}' || :"
        return [each for each in hosts(cloud.lab) if cloud.lab.on(each, search).strip()]

    try:
        neutron.create_subnet(network_id=network.id, ip_version=4, cidr="192.0.2.0/24")
        eventually(lambda: len(with_proxy()) == 2, "both metadata proxies")
        for each in with_proxy():
            cloud.lab.on(each, f"ip netns delete qdhcp-{network.id}")
    finally:
        neutron.delete_network(network)
    eventually(lambda: not with_proxy(), "no metadata proxy")


def test_a_router_fails_over_after_two_missed_advertisements(cloud):
    neutron = cloud.openstack().network
    router = neutron.create_router(name="bare").id
    try:
        read = f"cat /var/lib/neutron/ha_confs/{router}/keepalived.conf"
        config = eventually(lambda: cloud.lab.on("n1", f"{read} || :"), "keepalived's file")
        assert "down_timer_adverts 2" in config
    finally:
        neutron.delete_router(router)
