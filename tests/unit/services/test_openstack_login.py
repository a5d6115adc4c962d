"""Where OpenStack is reached from outside of the cluster, and as whom."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any, cast

import pytest

from bob.clients.consul import Check, Consul, ServiceInstance
from bob.errors import UsageError
from bob.services import openstack
from bob.services.catalogue import Catalogue
from bob.services.configuration.store import Generation
from bob.services.specs import RecordedSpec
from bob.services.tls import endpoint
from tests.fakes.fake_nomad import FakeVariables


def haproxy(address: str, status: str = "passing") -> ServiceInstance:
    check = Check("n1", "id", "http", status, "", "haproxy", "haproxy")
    return ServiceInstance("n1", f"haproxy-{address}", "haproxy", address, 8080, (), (check,))


class Consuls:
    """A catalog with instances of haproxy, and settings by service; `desired` are deployed."""

    def __init__(
        self,
        *instances: ServiceInstance,
        desired: Collection[str] = ("keepalived",),
        **values: dict[str, str],
    ) -> None:
        self.catalog = self
        self.instances, self.desired, self.values = instances, desired, values

    def service(self, name: str) -> tuple[ServiceInstance, ...]:
        return self.instances if name == "haproxy" else ()


@pytest.fixture(autouse=True)
def configurations(monkeypatch: pytest.MonkeyPatch) -> None:
    def newest(consul: Any, service: str) -> Generation:
        return Generation(values=consul.values.get(service, {}))

    def read_spec(consul: Any, service: str) -> RecordedSpec | None:
        return RecordedSpec(count=2, tls=True) if service in consul.desired else None

    monkeypatch.setattr(openstack, "newest", newest)
    monkeypatch.setattr(endpoint, "newest", newest)
    monkeypatch.setattr(endpoint, "read_spec", read_spec)


WITH_TLS = ("keepalived", "haproxy")
SHARED = {"keepalived": {"address": "10.0.0.200"}}
SETTLED = {"keystone": {"public_address": "cloud.example.net"}}


@pytest.mark.parametrize(
    ("consul", "address"),
    [
        (Consuls(haproxy("10.0.0.1", "critical"), haproxy("10.0.0.2")), "http://10.0.0.2:8080"),
        (Consuls(haproxy("10.0.0.1"), **SHARED), "http://10.0.0.200:8080"),
        (Consuls(haproxy("10.0.0.1"), desired=(), **SHARED), "http://10.0.0.1:8080"),
        (Consuls(haproxy("10.0.0.1"), desired=WITH_TLS, **SHARED), "https://10.0.0.200"),
        (
            Consuls(haproxy("10.0.0.1"), desired=WITH_TLS, haproxy={"https_port": "8443"}),
            "https://10.0.0.1:8443",
        ),
        (Consuls(haproxy("10.0.0.1"), **SHARED, **SETTLED), "http://cloud.example.net"),
        (Consuls(**SETTLED), "http://cloud.example.net"),
    ],
)
def test_what_is_settled_comes_first_then_the_shared_address_then_a_passing_entry(
    consul: Consuls, address: str
) -> None:
    assert endpoint.public_url(cast(Consul, consul)) == address


@pytest.mark.parametrize("consul", [Consuls(), Consuls(haproxy("10.0.0.1", "critical"), **SHARED)])
def test_without_an_entry_that_passes_nobody_gets_in(consul: Consuls) -> None:
    with pytest.raises(UsageError, match="no HAProxy instance is healthy"):
        endpoint.public_url(cast(Consul, consul))


def test_the_environment_is_that_of_the_first_user() -> None:
    variables = FakeVariables()
    consul = cast(Consul, Consuls(haproxy("10.0.0.1"), keystone={"region": "north"}))
    with pytest.raises(UsageError, match="admin_password of keystone is not set"):
        openstack.environment(Catalogue(), consul, variables)
    variables.put("nomad/jobs/keystone", {"admin_password": "pw"})
    found = openstack.environment(Catalogue(), consul, variables)
    assert found["OS_AUTH_URL"] == "http://10.0.0.1:8080/keystone/v3"
    assert (found["OS_USERNAME"], found["OS_PASSWORD"]) == ("admin", "pw")
    assert found["OS_REGION_NAME"] == "north"
    by_tls = cast(Consul, Consuls(keystone={"public_address": "https://cloud.example.net"}))
    found = openstack.environment(Catalogue(), by_tls, variables)
    assert found["OS_AUTH_URL"] == "https://cloud.example.net/keystone/v3"
    default = openstack.environment(Catalogue(), cast(Consul, Consuls(haproxy("n"))), variables)
    assert default["OS_REGION_NAME"] == "RegionOne"


def test_clouds_yaml_has_the_same_login() -> None:
    variables = FakeVariables()
    variables.put("nomad/jobs/keystone", {"admin_password": "pw"})
    consul = cast(Consul, Consuls(haproxy("10.0.0.1"), desired=WITH_TLS))
    found = openstack.environment(Catalogue(), consul, variables) | {"OS_CACERT": "/ca.pem"}
    cloud = openstack.clouds_yaml("c1", found)["clouds"]["c1"]
    assert (cloud["cacert"], cloud["auth"]["password"]) == ("/ca.pem", "pw")
    assert cloud["auth"]["auth_url"] == "https://10.0.0.1/keystone/v3"
