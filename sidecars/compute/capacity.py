"""How much of this host nova-compute may offer to VMs."""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path

FILE = "nova-capacity.conf"
CEPH_CONFIG = Path("/etc/ceph/ceph.conf")
OSD_UNITS = Path("/etc/systemd/system/ceph-osd.target.wants")
BESIDE_CACHE = 1024  # MiB that an OSD needs besides its cache
COPIES = 3
NO_DISK = "0.000001"  # Nova treats a ratio of 0 as unset


def osd_memory(config: Path = CEPH_CONFIG, units: Path = OSD_UNITS) -> int:
    """Return the memory that this host's OSDs need, in MiB."""
    text = config.read_text() if config.exists() else ""
    cache = re.search(r"^bluestore_cache_size = (\d+)$", text, re.MULTILINE)
    each = (int(cache[1]) >> 20 if cache else 0) + BESIDE_CACHE
    return each * len(list(units.glob("ceph-osd@*")))


def settings(wanted: Mapping[str, float], osds: int, *, on_ceph: bool, closed: bool = False) -> str:
    """Render Nova's reserved memory and disk allocation ratio, for `FILE`.

    On Ceph, Nova counts the raw capacity of all disks as this host's own, so the ratio is divided
    by the number of replicas.
    """
    ratio = wanted["disk_ratio"] / COPIES if on_ceph else 1.0
    return (
        "[DEFAULT]\n"
        f"reserved_host_memory_mb = {int(wanted['reserved_memory']) + osds}\n"
        f"disk_allocation_ratio = {NO_DISK if closed else f'{ratio:.4f}'}\n"
    )
