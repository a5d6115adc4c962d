"""What a node is allowed: its own, and nothing that others share."""

from __future__ import annotations

import pytest

from bob.provision import access, secrets
from bob.provision.access import rights_of, surplus
from inventory import Cluster, NetworkName
from inventory.model import ComputeHa


@pytest.fixture
def cluster() -> Cluster:
    return Cluster.model_validate(
        {
            "cluster": "c1",
            "networks": {"mgmt": {"cidr": "10.1.0.0/24"}, "storage": {"cidr": "10.2.0.0/24"}},
            "nodes": [
                {"name": f"n{i}", "addresses": {"mgmt": f"10.1.0.{i}", "storage": f"10.2.0.{i}"}}
                for i in (1, 2)
            ],
        }
    )


@pytest.mark.parametrize(
    ("network", "tokens"),
    [
        (
            NetworkName.MGMT,
            {"Consul agent of n2", "bob-agent of n2", "Nomad agent of n2", "healthcheck of n2"},
        ),
        (NetworkName.STORAGE, {"Consul agent of n2", "healthcheck of n2"}),
    ],
)
def test_only_what_is_the_nodes_own(
    cluster: Cluster, network: NetworkName, tokens: set[str]
) -> None:
    made = secrets.complete(None, cluster)
    own = rights_of(cluster, network, "n2", ["n1"], made)
    assert {token.description for token in own.tokens} == tokens
    assert all("n2" in policy.name for policy in own.policies)
    whole = access.consul_access(cluster, network, ["n1"], made)
    assert set(own.tokens) <= set(whole.tokens)
    assert set(own.policies) <= set(whole.policies)


@pytest.mark.parametrize("servers", [["n1"], ["n1", "n2"], ["n2"]])
def test_a_node_keeps_no_right_that_it_has_no_use_for(cluster: Cluster, servers: list[str]) -> None:
    """Only servers need computeha here: there is no compute node."""
    cluster = cluster.model_copy(update={"compute_ha": ComputeHa()})
    made = secrets.complete(None, cluster)
    for network in cluster.network_names():
        both = rights_of(cluster, network, "n2", ["n1", "n2"], made)
        (own,) = (t.accessor_id for t in both.tokens if t.description == "computeha of n2")
        assert (own in surplus(cluster, network, "n2", servers, made)) is ("n2" not in servers)
        kept = {t.accessor_id for t in rights_of(cluster, network, "n2", servers, made).tokens}
        assert not kept & surplus(cluster, network, "n2", servers, made)
