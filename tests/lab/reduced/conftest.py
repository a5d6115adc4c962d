"""One reduced cloud for the tests that need no redundant APIs. They may lose any host but n1."""

import pytest

from tests.lab.clouds import given_or_reduced, new_key
from tests.lab.everyday import removing_new_vms


@pytest.fixture(scope="package")
def cloud(without_orphans):
    with given_or_reduced("reduced") as made:
        yield made


@pytest.fixture(scope="package")
def key(tmp_path_factory):
    """The file of the VMs' SSH key."""
    return new_key(tmp_path_factory.mktemp("key"))


@pytest.fixture(autouse=True)
def without_leftovers(cloud):
    """The VMs of a failed test would take names and CPU from the next ones."""
    with removing_new_vms(cloud):
        yield
