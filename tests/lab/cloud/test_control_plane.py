"""Nova and Neutron on three hosts: every part of them answers."""

from __future__ import annotations

import openstack
import pytest
import requests

from tests.lab import revocation
from tests.lab.clouds import BUILD_SECONDS, Cloud
from tests.lab.harness import LONG, await_true

pytestmark = [
    pytest.mark.services,
    pytest.mark.alone,
    pytest.mark.full,
    pytest.mark.timeout(2 * BUILD_SECONDS),
]


def test_a_network_gives_a_port_its_address(cloud: Cloud) -> None:
    network = cloud.openstack().network
    made = network.create_network(name="lab")
    network.create_subnet(network_id=made.id, ip_version=4, cidr="192.168.50.0/24")
    port = network.create_port(network_id=made.id)
    assert port.fixed_ips[0]["ip_address"].startswith("192.168.50.")
    assert [each.id for each in network.networks(name="lab")] == [made.id]
    network.delete_port(port)
    network.delete_network(made)


def test_a_vm_goes_through_every_part_of_nova_until_it_finds_no_host(cloud: Cloud) -> None:
    """The API, a conductor, a scheduler and Placement, over RabbitMQ; it is kept in cell 0."""
    client = cloud.openstack()
    image = client.create_image("lab", data=b"x", disk_format="raw", container_format="bare")
    flavor = client.compute.create_flavor(name="lab", ram=2**20, vcpus=1, disk=1)  # one TiB
    server = client.compute.create_server(
        name="lab", image_id=image.id, flavor_id=flavor.id, networks="none"
    )
    await_true(
        lambda: client.compute.get_server(server.id).status == "ERROR",
        what="the scheduler's answer", deadline=LONG, interval=1.0,
    )  # fmt: skip
    fault = client.compute.get(f"/servers/{server.id}").json()["server"]["fault"]
    assert "No valid host was found" in fault["message"]
    client.compute.delete_server(server)
    client.compute.delete_flavor(flavor)
    client.image.delete_image(image.id)


def test_every_conductor_and_scheduler_gives_signs_of_life(cloud: Cloud) -> None:
    def living() -> list[str]:
        found = cloud.openstack().compute.services()
        return sorted(each.binary for each in found if each.state == "up")

    wanted = [*["nova-compute"] * 3, *["nova-conductor"] * 2, *["nova-scheduler"] * 2]
    await_true(lambda: living() == wanted, what="all of them", deadline=LONG, interval=1.0)


def test_consoles_are_behind_the_shared_address_and_metadata_at_its_port(cloud: Cloud) -> None:
    page = f"http://{cloud.shared}:6080/vnc_lite.html"
    assert "noVNC" in requests.get(page, timeout=30).text
    instances = cloud.instances("nova-metadata")
    assert len(instances) == 2
    for instance in instances:
        name, ca = "nova-metadata.service.consul", "/var/lib/bob/compute/etc/ca.pem"
        ask = f"curl -s --cacert {ca} --resolve {name}:8775:{instance.address} https://{name}:8775/"
        assert "latest" in cloud.lab.on("n1", ask).split()


def test_a_script_without_the_ca_still_works_on_port_8080(cloud: Cloud) -> None:
    given = cloud.environment()
    client = openstack.connect(
        load_envvars=False, load_yaml_config=False, username="admin", project_name="admin",
        auth_url=f"http://{cloud.shared}:8080/keystone/v3", password=given["OS_PASSWORD"],
        user_domain_id="default", project_domain_id="default",
    )  # fmt: skip
    assert list(client.compute.flavors())
    assert list(client.network.networks())
    assert list(client.image.images())
    assert cloud.openstack().compute.get_endpoint().startswith(f"https://{cloud.shared}/")


def test_each_instance_has_prepared_the_databases_and_there_is_one_cell(cloud: Cloud) -> None:
    """The other one is where Nova keeps what never found a host."""
    assert len(cloud.instances("nova")) == 2
    count = "select count(*) from nova_api.cell_mappings"
    assert cloud.in_container("mariadb", "mariadb", "mysql", "-N", "-e", count).strip() == "2"


def test_revoked_access_ends_within_a_minute_at_all_instances(cloud):
    revocation.assert_bound(cloud)
