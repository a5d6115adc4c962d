"""One cloud for all tests of this folder: to make it takes ten minutes and more."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from bob.sandbox.equipment import Equipment
from tests.lab import ssh_guest
from tests.lab.capture import capturing
from tests.lab.clouds import Cloud, given, of_bare_hosts
from tests.lab.everyday import removing_new_vms
from tests.lab.harness import Lab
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
