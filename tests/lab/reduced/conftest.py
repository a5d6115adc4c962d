"""One reduced cloud for the tests that need no redundant APIs. They may lose any host but n1."""

import pytest

from bob.cloud import defaults
from tests.lab.clouds import given_or_reduced
from tests.lab.company import founded
from tests.lab.everyday import removing_new_vms


@pytest.fixture(scope="package")
def cloud(without_orphans):
    with given_or_reduced("reduced") as made:
        defaults.ensure_image(made.openstack(), print)  # only an admin's launch would add it
        yield made


@pytest.fixture(autouse=True)
def without_leftovers(cloud):
    """The VMs of a failed test would take names and CPU from the next ones."""
    with removing_new_vms(cloud):
        yield


@pytest.fixture(scope="module")
def company(cloud):
    with founded(cloud) as made:
        yield made
