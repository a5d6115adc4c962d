"""A recovered cluster uses the hardware in the new inventory."""

import json

import yaml

from bob.backups import recovery
from bob.keys import CLUSTER_KEY
from bob.state import bmc_accounts
from bob.state.cluster_records import ClusterRecords, public_inventory
from inventory import Cluster
from tests.fakes.fake_consul import FakeConsul
from tests.fakes.fake_consul_state import ConsulState
from tests.fakes.sim_clock import SimClock


def inventory(*hardware):
    nodes = [
        {"name": f"n{n}", "addresses": {"mgmt": f"10.1.0.{n}"}, "roles": ["compute"], **own}
        for n, own in enumerate(hardware, 1)
    ]
    networks = {"mgmt": {"cidr": "10.1.0.0/24"}}
    return Cluster.model_validate(
        {"name": "site", "networks": networks, "nodes": nodes, "compute_ha": {}}
    )


def bmc(number):
    return {"bmc": {"address": f"10.2.0.{number}", "user": "admin", "password": "secret"}}


def test_nothing_of_the_lost_hardware_stays():
    old = inventory(*(bmc(n) | {"vm_nic": "eno2", "disks": ["empty"]} for n in (1, 2, 3)))
    consul = FakeConsul(ConsulState(SimClock()))
    consul.kv.put(CLUSTER_KEY, json.dumps(public_inventory(old)))
    bmc_accounts.remember(records := ClusterRecords(consul), bmc_accounts.wanted(old.nodes, {}))

    recovery.replace_hardware(consul, inventory(bmc(9), {"vm_nic": "ens1"}, {"disks": ["empty"]}))

    assert {n: each["address"] for n, each in bmc_accounts.known(consul).items()} == {
        "n1": "10.2.0.9"
    }
    assert [(bool(n.bmc), n.vm_nic, n.disks) for n in records.cluster().nodes] == [
        (True, None, ()),
        (False, "ens1", ()),
        (False, None, ("empty",)),
    ]
    assert b"secret" not in consul.kv.get(CLUSTER_KEY).value


def test_the_proposed_inventory_names_no_lost_device():
    entries = ["/dev/sdb", "db:/dev/nvme0n1"], ["empty>=1TB", "db:/dev/nvme0n1"], ["/dev/sdb"]
    text = recovery.inventory_text(inventory(*({"disks": each} for each in entries)), None)
    assert [e["disks"] for e in yaml.safe_load(text)["nodes"]] == [
        ["empty"],
        ["empty>=1TB"],
        ["empty"],
    ]
