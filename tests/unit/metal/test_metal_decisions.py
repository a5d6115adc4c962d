"""BMC addresses, and the findings on bare-metal machines."""

import pytest

from bob.errors import UsageError
from bob.metal import bmc, machines
from inventory import Cluster

OWN = {
    "address": "10.9.0.1",
    "protocol": "redfish",
    "system": "1",
    "user": "u",
    "password_env": "P",
}
CLUSTER = Cluster.model_validate(
    {
        "cluster": "one",
        "servers": 1,
        "single_server": "accept-no-redundancy",
        "networks": {"mgmt": {"cidr": "10.0.0.0/24"}},
        "nodes": [{"name": "n1", "addresses": {"mgmt": "10.0.0.1"}, "bmc": OWN}],
    }
)


def node(url, **changes):
    place = bmc.parse(url)
    empty = "power_state", "instance_uuid", "maintenance_reason", "last_error", "fault"
    return dict.fromkeys(empty) | {
        "uuid": "id", "name": "db1", "driver": place.protocol, "provision_state": "active",
        "driver_info": place.driver_info("secret", "", None), "extra": {}, "properties": {},
    } | changes  # fmt: skip


@pytest.mark.parametrize(
    ("url", "own"),
    [
        ("redfish://a@10.9.0.1/1", "n1"),
        ("redfish://a@10.9.0.1:443/redfish/v1/Systems/1/", "n1"),
        ("redfish://a@10.9.0.1", "n1"),
        ("ipmi://a@10.9.0.1", "n1"),
        ("redfish://a@10.9.0.1/2", ""),
        ("redfish://a@10.9.0.1:8443", ""),
        ("ipmi://a@10.9.0.2", ""),
    ],
)
def test_a_node_of_the_cluster_is_recognized(url, own):
    assert bmc.parse(url).node_in(CLUSTER) == machines.own_node(node(url), CLUSTER) == own


@pytest.mark.parametrize(
    "url",
    [
        "10.0.0.1",
        "ipmi://a:secret@10.0.0.1",
        "ipmi://a@name",
        "http://a@10.0.0.1",
        "ipmi://a@10.0.0.1:99999",
        "ipmi://a@",
        "redfish://a@10.0.0.1/a/b",
    ],
)
def test_a_bad_address_is_not_repeated(url):
    with pytest.raises(UsageError, match=r"^the BMC needs .* no password$"):
        bmc.parse(url)


@pytest.mark.parametrize(
    ("changes", "found"),
    [
        ({"provision_state": "clean wait", "last_error": "an old one", "driver_info": {}}, []),
        ({"provision_state": "clean failed"}, ["its state is clean failed"]),
        ({"fault": "power failure"}, ["its BMC is not responding"]),
    ],
)
def test_findings(changes, found):
    known = [node("ipmi://a@10.9.0.2", **changes)]
    assert [each.what for each in machines.findings(known, CLUSTER)] == found
