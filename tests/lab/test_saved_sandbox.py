"""`bob sandbox save` and `load`. No other test may take the sandbox's addresses in between."""

import shutil

import pytest

from tests.lab.harness import Lab, power
from tests.lab.sandboxes import sandboxes, saving

pytestmark = [pytest.mark.cli, pytest.mark.alone, pytest.mark.usefixtures("without_orphans")]


@pytest.mark.full
def test_disks_and_keys_come_back_and_nothing_is_overwritten(tmp_path):
    with sandboxes() as bring_up, saving(lab := Lab(bring_up("saved", 1), tmp_path)) as sandbox:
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
