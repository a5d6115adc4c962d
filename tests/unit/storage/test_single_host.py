"""The replicas of a Ceph that began on one host."""

import pytest

from bob.storage import pools
from bob.storage.pools import Device


def devices(**hosts):
    return [Device(name, "", size, "ssd") for name, sizes in hosts.items() for size in sizes]


@pytest.mark.parametrize(
    ("now", "hosts", "stored", "wanted"),
    [
        (1, {"a": [100]}, 0, 1),
        (1, {"a": [100, 100]}, 0, 2),
        (1, {"a": [100, 10]}, 50, 1),
        (1, {"a": [100], "b": [100]}, 50, 2),
        (1, {"a": [100], "b": [100], "c": [100]}, 50, 3),
        (2, {"a": [100, 100], "b": [10], "c": [10]}, 90, 2),
        (3, {"a": [100], "b": [100]}, 0, 3),
    ],
)
def test_replicas_rise_when_they_fit_and_never_fall(now, hosts, stored, wanted):
    found = pools.replicas(now, disks := devices(**hosts), stored)

    assert found == wanted
    rule = pools.layout("vms", "", disks, "host", stored, copies=found).rule
    assert rule == ("bob-host" if wanted == 3 else "bob-osd")
