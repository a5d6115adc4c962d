"""Tests may run on Consul 1.14.11, so what real hosts get for 1.22.3 is pinned by golden files.

Check a change against Consul's configuration reference before you copy it there.
"""

import json
import re
from pathlib import Path

import pytest

from bob.provision import secrets
from bob.provision.consul_config import consul_config
from inventory.names import NetworkName
from tests.unit.provision.provision_samples import SERVERS, describe

GOLDEN = Path(__file__).parent / "golden"


def rendered(version, node, network):
    cluster = describe(versions={"consul": version})
    made = secrets.complete(None, cluster)
    config = consul_config(cluster, cluster.node(node), NetworkName(network), SERVERS, made)
    config["acl"]["tokens"] = dict.fromkeys(config["acl"]["tokens"], "SECRET")
    return config | {"encrypt": "SECRET"}


@pytest.mark.parametrize("network", ["mgmt", "storage"])
@pytest.mark.parametrize(("role", "node"), [("server", "host1"), ("client", "host4")])
def test_the_default_version_gets_its_golden_file(role, node, network):
    golden = GOLDEN / f"consul-1.22.3-{network}-{role}.json"
    assert rendered("1.22.3", node, network) == json.loads(golden.read_text())


def test_the_sandbox_version_differs_in_two_keys():
    new, old = (json.dumps(rendered(v, "host1", "mgmt")) for v in ("1.22.3", "1.14.11"))
    new = re.sub(r'"server_rejoin_age_max": "\w+", ', "", new)
    assert old == new.replace('"dns": "SECRET"', '"default": "SECRET"')
