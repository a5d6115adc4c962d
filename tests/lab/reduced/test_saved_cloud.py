"""A stopped cloud as a starting point: `bob sandbox save` and `load`."""

import time

import pytest

from tests.lab import ssh_guest
from tests.lab.everyday import MARKS, inside
from tests.lab.harness import LONG
from tests.lab.sandboxes import saving

pytestmark = [*MARKS[1:], pytest.mark.cli]


def test_a_cloud_comes_back_with_its_vm_and_can_be_updated(cloud, key, tmp_path):
    with saving(cloud.lab) as sandbox:
        ssh_guest.add(cloud, tmp_path)
        cloud.bob("launch", "saved", "--key", key, *ssh_guest.SIZE)
        inside(cloud, "saved", "echo kept >note")
        cloud.bob("shutdown", "--yes")
        sandbox("save")
        sandbox("down")

        began = time.monotonic()
        sandbox("load")
        cloud.lab.sound(deadline=3 * LONG)
        print(f"healthy after {time.monotonic() - began:.0f} s")
        assert inside(cloud, "saved", "cat note") == ["kept"]
        print(f"the VM answered after {time.monotonic() - began:.0f} s")

        cloud.lab.patiently("upgrade", "-f", str(cloud.lab.inventory), "--yes")
        cloud.bob("deploy", "cloud", "--reduced", "--yes")
        cloud.bob("launch", "loaded", "--key", key, *ssh_guest.SIZE)
        cloud.bob("vm", "rm", "saved", "loaded", "--yes")
