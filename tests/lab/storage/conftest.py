"""One reduced cloud of five hosts with all storage services, and a project on it."""

import pytest

from tests.lab import day_two
from tests.lab.clouds import given_or_reduced
from tests.lab.storage.site import founded


@pytest.fixture(scope="package")
def cloud(without_orphans):
    with given_or_reduced("storage", "--storage-services", "--nodes=5", "--debian=trixie") as made:
        yield made


@pytest.fixture(scope="module")
def studio(cloud, tmp_path_factory, request):
    name = request.module.__name__.rpartition("_")[2]
    with founded(cloud, f"with-{name}", tmp_path_factory.mktemp(name)) as made:
        yield made


@pytest.fixture
def other(cloud, studio, tmp_path):
    with founded(cloud, f"not-{studio.name}", tmp_path) as made:
        yield made


@pytest.fixture(scope="module")
def target(cloud, tmp_path_factory):
    with day_two.backup_target(cloud, tmp_path_factory.mktemp("target")):
        yield
