"""keepalived raises the CPU weight of its own task, and of no other cgroup."""

import subprocess

import pytest

from bob.services.catalogue import Catalogue

V2 = "/nomad.slice/share.slice/68799996.keepalived.scope"
V1 = "/nomad/68799996.keepalived"


@pytest.mark.parametrize(
    ("groups", "file", "weight"),
    [
        (f"0::{V2}", f"{V2}/cpu.weight", "10000"),
        (f"3:cpuset:/nomad/share\n1:cpu:{V1}\n0::/", f"/cpu{V1}/cpu.shares", "10000"),
        ("0::/nomad.slice", "/nomad.slice/cpu.weight", "50"),
        ("1:cpu:/", "/cpu/cpu.shares", "50"),
    ],
)
def test_its_weight(tmp_path, groups, file, weight):
    (setting := tmp_path / file[1:]).parent.mkdir(parents=True)
    setting.write_text("50")
    (tmp_path / "groups").write_text(groups)
    (tmp_path / "ready.conf").write_text("vrrp_instance")
    script = Catalogue().text("keepalived", "start.sh").partition("exec keepalived")[0]
    script = script.replace("/proc/self/cgroup", "groups").replace("/sys/fs/cgroup", ".")
    subprocess.run(["sh", "-ec", script], cwd=tmp_path, check=True, timeout=30)
    assert setting.read_text().strip() == weight
