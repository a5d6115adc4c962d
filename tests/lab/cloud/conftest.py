"""One cloud for all tests of this folder: to make it takes ten minutes and more."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from bob.project_services.features import FEATURES, K8S
from bob.sandbox.equipment import Equipment
from tests.lab import ssh_guest
from tests.lab.capture import capturing
from tests.lab.clouds import BUILD_SECONDS, Cloud, given, of_bare_hosts
from tests.lab.everyday import removing_new_vms
from tests.lab.harness import Lab
from tests.lab.network import outside
from tests.lab.network.project import founded, pair
from tests.lab.sandboxes import sandboxes


@pytest.fixture(scope="package")
def wire(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """What was readable on the switch while the cloud was deployed."""
    return tmp_path_factory.mktemp("capture") / "frames"


@pytest.fixture(scope="package")
def cloud(
    without_orphans: None, tmp_path_factory: pytest.TempPathFactory, wire: Path
) -> Iterator[Cloud]:
    """A test leaves it with all its hosts."""
    if ready := given():
        yield ready
        return
    home = tmp_path_factory.mktemp("cloud")
    with sandboxes() as bring_up:
        lab = Lab(bring_up("cloud", 3, Equipment()), home / "state")
        with capturing(lab.sandbox.layout.netns, wire):
            made = of_bare_hosts(lab, home, https_only=True)
        made.bob("config", "set", "haproxy", "plain_http=true", "--yes")
        yield made


@pytest.fixture
def small_vm(cloud, key, tmp_path):
    """A VM with SSH, named `small`."""
    ssh_guest.add(cloud, tmp_path)
    with removing_new_vms(cloud):
        yield cloud.asked("launch", "small", "--key", key, *ssh_guest.SIZE)["machines"][0]


@pytest.fixture(scope="module")
def network_services(cloud, tmp_path_factory):
    """A project with a load balancer, a firewall, an IPsec tunnel and a WireGuard gateway."""
    directory = tmp_path_factory.mktemp("services")
    features = [each for each in FEATURES if each != K8S]  # it runs no daemon without a cluster
    cloud.bob("deploy", *features, "--yes", seconds=BUILD_SECONDS)
    with outside.machine(cloud, 150, directory) as office, founded(cloud, "all", directory) as own:
        own.lb("add", "web", "--port=80", "--to", *office.serve(8001))
        own.bob("firewall", "add", "reject", "25")
        own.bob("vpn", "config", "laptop", "--file", directory / "laptop.conf")
        own.connect(office)
        pair(cloud, "wg-")
        yield
