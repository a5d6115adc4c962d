"""`bob sandbox save` and `load`. No other test may take the sandbox's addresses in between."""

import shutil
import time
from contextlib import contextmanager

import pytest

from bob.sandbox import saved
from tests.lab import ssh_guest
from tests.lab.clouds import BUILD_SECONDS, given_or_reduced, new_key
from tests.lab.everyday import inside
from tests.lab.harness import LONG, Lab, power
from tests.lab.sandboxes import sandboxes

pytestmark = [pytest.mark.cli, pytest.mark.alone, pytest.mark.usefixtures("without_orphans")]


@contextmanager
def commands(lab):
    """Yield a function for `bob sandbox`, which returns its messages. The copy is removed."""
    name = lab.sandbox.name
    assert not (saved.home() / name).exists()
    try:
        yield lambda *words, code=0: lab.bob("sandbox", *words, "--name", name, code=code).stderr
    finally:
        shutil.rmtree(saved.home() / name, ignore_errors=True)


def test_disks_and_keys_come_back_and_nothing_is_overwritten(tmp_path):
    with sandboxes() as bring_up, commands(lab := Lab(bring_up("saved", 1), tmp_path)) as sandbox:
        lab.folder.mkdir(parents=True)
        (lab.folder / "key").write_text("kept")
        lab.on("n1", "rm /etc/issue; echo kept | tee /note | dd of=/dev/vdb conv=fsync")
        assert "Save one first" in sandbox("load", code=2)
        assert "running hosts: n1" in sandbox("save", "--wait", "0", code=3)
        power(lab.sandbox, ["n1"], "off")
        for _ in range(2):
            sandbox("save")
        assert "Remove it first" in sandbox("load", code=3)
        sandbox("down")
        assert "keys of another cluster" in sandbox("load", code=3)
        shutil.rmtree(lab.folder)

        sandbox("load")

        assert lab.on("n1", "test ! -e /etc/issue && head -qn1 /note /dev/vdb") == "kept\n" * 2
        assert (lab.folder / "key").read_text() == "kept"


@pytest.mark.full
@pytest.mark.timeout(3 * BUILD_SECONDS)
def test_a_cloud_comes_back_with_its_vm_and_can_be_updated(tmp_path):
    with given_or_reduced("stopped") as cloud, commands(cloud.lab) as sandbox:
        ssh_guest.add(cloud, tmp_path)
        key = new_key(tmp_path)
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
