"""A deleted network leaves no process on the hosts."""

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
    finally:
        neutron.delete_network(network)  # deletes the DHCP ports, and so the namespaces, first
    eventually(lambda: not with_proxy(), "no metadata proxy")
