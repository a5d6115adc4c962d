"""What a node of RabbitMQ hears of Bob's wishes: a file that consul-template makes of real keys."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from bob.clients.consul import Consul
from bob.services.catalogue import Catalogue
from tests.contract.sidecars.haproxy.rendering import render

SERVICE = "bob/services/rabbitmq"


@pytest.fixture
def consul(brisk_consul: Consul) -> Iterator[Consul]:
    for name, address in (("n1", "10.0.0.1"), ("n2", "10.0.0.2")):
        body = {"Node": name, "Address": address}
        brisk_consul.http.request("PUT", "/v1/catalog/register", body=body)
    yield brisk_consul
    for name in ("n1", "n2"):
        brisk_consul.http.request("PUT", "/v1/catalog/deregister", body={"Node": name})
    brisk_consul.kv.delete(SERVICE)


@pytest.mark.parametrize(
    ("service", "wanted"),
    [
        (None, {"count": 0, "hosts": [], "node": "n1"}),
        (
            {"count": 2, "nodes": ["n1", "n2"]},
            {"count": 2, "hosts": ["10.0.0.1", "10.0.0.2"], "node": "n1"},
        ),
        (
            {"count": 3, "nodes": ["n2", "n9"]},
            {"count": 3, "hosts": ["10.0.0.2", ""], "node": "n1"},
        ),
    ],
)
def test_a_node_knows_how_many_there_shall_be_and_where(
    consul: Consul, tmp_path: Path, service: object, wanted: object
) -> None:
    if service:
        consul.kv.put(SERVICE, json.dumps(service))
    text = Catalogue().text("rabbitmq", "wanted.json")
    found = render(consul, text, tmp_path, {"node.unique.name": "n1"})
    assert json.loads(found.read_text()) == wanted
