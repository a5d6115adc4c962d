import pytest

from bob.sandbox.cgroups import Hierarchies


@pytest.mark.parametrize(
    ("cpus", "unified", "legacy"), [(1.5, "30000 20000", "30000"), (0, "max 20000", "-1")]
)
def test_the_quota_is_set_where_the_cpu_controller_is(tmp_path, cpus, unified, legacy):
    for top in ("v2", "cpu"):
        (tmp_path / top).mkdir()
    Hierarchies(tmp_path / "v2", {}).limit_cpus("box", cpus)
    assert (tmp_path / "v2/box/cpu.max").read_text() == unified
    others = {"cpuset": tmp_path / "cpuset", "cpu,cpuacct": tmp_path / "cpu"}
    Hierarchies(tmp_path / "v2", others).limit_cpus("box", cpus)
    assert (tmp_path / "cpu/box/cpu.cfs_quota_us").read_text() == legacy
