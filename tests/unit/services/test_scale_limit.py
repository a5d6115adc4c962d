"""Services are not scaled beyond the hosts of their data, or of their partner."""

from __future__ import annotations

from types import SimpleNamespace
from typing import cast

import pytest

from bob.errors import UsageError
from bob.operations.record import Request
from bob.services.catalogue import Catalogue
from bob.services.operations.scale import Scale
from bob.services.places import Places, count_of, wanted_services
from bob.services.specs import RecordedSpec, ServiceSpec
from bob.state.view import ClusterView

PINNED = {"count": 1, "definition": "", "nodes": ["n1"]}


@pytest.mark.parametrize(
    ("storage", "before", "count"), [(False, None, 1), (True, PINNED, 1), (True, None, 2)]
)
def test_glance_is_redundant_only_if_all_its_images_are_on_ceph(storage, before, count) -> None:
    hosts = ("n1", "n2", "n3")
    places = Places(dict.fromkeys(hosts, "a"), frozenset(hosts), {}, {}, storage)
    spec = before and ServiceSpec.model_validate(before)
    assert count_of(Catalogue().service("glance"), places, spec) == count


def test_more_instances_than_can_share_their_data_are_refused() -> None:
    name = "glance"
    view = cast("ClusterView", SimpleNamespace(catalogue={}, services={name: PINNED}))
    with pytest.raises(
        UsageError, match=f"3 instances of {name} were requested, but it supports at most 1"
    ):
        Scale(Catalogue()).check(Request("scale", name, {"count": 3}), view)


@pytest.mark.parametrize(
    ("haproxy", "had", "nodes"),
    [
        (["n1"], ("n1",), ("n1",)),
        (["n1", "n3"], ("n1",), ("n1", "n3")),
        (["n1"], ("n1", "n2"), ("n1", "n2")),
    ],
    ids=["partner is starting", "partner has grown", "partner is replacing an instance"],
)
def test_a_colocated_service_never_has_more_instances_than_hosts(haproxy, had, nodes):
    hosts = ("n1", "n2", "n3")
    drivers, running = dict.fromkeys(hosts, frozenset()), {"haproxy": frozenset(haproxy)}
    places = Places(dict.fromkeys(hosts, "a"), frozenset(hosts), drivers, running)
    known = {"keepalived": RecordedSpec(count=len(had), definition="", nodes=had)}
    wanted = wanted_services(Catalogue(), ["keepalived"], {}, known, lambda: places)["keepalived"]
    assert (wanted.count, wanted.nodes) == (len(nodes), nodes)
