"""What an evacuation left on a host is removed before a live migration, but never data."""

from types import SimpleNamespace

import pytest

from sidecars.compute import leftovers


@pytest.mark.parametrize(
    ("files", "shared", "defined", "kept"),
    [
        (["console.log", "console.log.0"], False, False, False),
        (["console.log", "disk"], False, False, True),
        (["console.log"], True, False, True),
        (["console.log"], False, True, True),
    ],
)
def test_only_an_unused_directory_without_disks_is_removed(tmp_path, files, shared, defined, kept):
    class Driver:
        def instance_exists(self, vm):
            return defined

        def pre_live_migration(self, *_):
            return sorted(each.name for each in tmp_path.rglob("*"))

    (tmp_path / "vm").mkdir()
    for name in files:
        (tmp_path / "vm" / name).touch()
    leftovers.remove_before_migration(Driver, lambda vm, _: tmp_path / vm)
    migration = SimpleNamespace(is_shared_instance_path=shared)

    assert Driver().pre_live_migration(None, "vm", migration) == [*files, "vm"] * kept
