"""One reduced cloud with three servers and all network services, and a project on it."""

import pytest

from tests.lab.clouds import given_or_reduced
from tests.lab.network import outside
from tests.lab.network.project import founded


@pytest.fixture(scope="package")
def cloud(without_orphans):
    with given_or_reduced("network", "--network-services") as made:
        yield made


@pytest.fixture(scope="package")
def shop(cloud, tmp_path_factory):
    """`web1` has a floating IP, and `web2` a forwarded port of the project's."""
    with founded(cloud, "shop", tmp_path_factory.mktemp("shop")) as made:
        made.launch("web1")
        made.launch("web2", "--shared-ip")
        yield made


@pytest.fixture
def depot(cloud, tmp_path):
    """A project without VMs."""
    with founded(cloud, "depot", tmp_path) as made:
        yield made


@pytest.fixture
def office(cloud, tmp_path):
    with outside.machine(cloud, 150, tmp_path) as made:
        yield made


@pytest.fixture
def laptop(cloud, tmp_path):
    with outside.machine(cloud, 151, tmp_path) as made:
        yield made
