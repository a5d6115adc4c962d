"""Runs Cinder's scheduler or volume service with Bob's tiers. The arguments are `supervisor`'s."""

from __future__ import annotations

import os
import re
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any

from sidecars.openstack import supervisor

if TYPE_CHECKING:  # this ships the drivers, which Cinder imports by name
    from sidecars.openstack import cinder_nas, cinder_shares  # noqa: F401

BY_NAME = "bob-tier-"
"""A back end with this prefix takes only volumes whose type names it."""
BACKENDS, ARRAYS = Path("/secrets/backends.conf"), Path("/secrets/arrays.conf")
CEPH, FOR_ARRAYS = Path("/etc/ceph/ceph.conf"), "BOB_ARRAYS"


def is_eligible(backend: str, specs: dict[str, str]) -> bool:
    """Return whether a type with these extra specs may use a back end at all.

    Cinder would spread other types over all tiers, and cannot pin a type that is in use.
    """
    return not backend.startswith(BY_NAME) or any(e.endswith("volume_backend_name") for e in specs)


def sections(file: Path) -> list[str]:
    """Return the back ends in a configuration file."""
    return re.findall(r"(?m)^\[(.+)\]$", file.read_text())


def _patch_scheduler() -> None:
    from cinder.cmd import scheduler  # noqa: F401 - first, as it patches the standard library
    from cinder.scheduler.filters.capabilities_filter import CapabilitiesFilter

    passes = CapabilitiesFilter.backend_passes

    def backend_passes(self: Any, state: Any, wanted: Any) -> bool:
        kind = wanted.get("resource_type")  # a snapshot has none, and stays with its volume
        name = (state.capabilities or {}).get("volume_backend_name") or ""
        allowed = not kind or is_eligible(name, kind.get("extra_specs") or {})
        return allowed and bool(passes(self, state, wanted))

    CapabilitiesFilter.backend_passes = backend_passes


def _patch_volume(file: Path) -> None:
    from cinder.cmd import volume

    launch, conf = volume._launch_services_posix, volume.CONF

    def launch_tiers() -> None:
        own = [each for each in conf.enabled_backends if each != "ceph" or CEPH.read_text().strip()]
        if file == ARRAYS:
            own = []
            conf.set_override("cluster", None)
        conf.set_override("enabled_backends", own + sections(file))
        launch()

    volume._launch_services_posix = launch_tiers
    sys.argv += ["--config-file=/etc/cinder/cinder.conf", f"--config-file={file}"]


def main() -> None:
    """Patch and run the service. Arrays get a second cinder-volume."""
    if sys.argv[1].endswith("scheduler"):
        _patch_scheduler()
    elif FOR_ARRAYS in os.environ:
        _patch_volume(ARRAYS)
    elif sections(ARRAYS) and not os.fork():
        from sidecars.openstack import cinder_arrays

        # Vendors' APIs are slow, and Cinder reads this option at import.
        os.environ[FOR_ARRAYS] = os.environ["OS_DEFAULT__BACKEND_STATS_POLLING_INTERVAL"] = "30"
        cinder_arrays.main([sys.executable, *sys.argv])
    else:
        _patch_volume(BACKENDS)
    supervisor.main()


if __name__ == "__main__":
    main()
