"""Sizes the conntrack table, which the host shares with security groups in the kernel datapath."""

from __future__ import annotations

import os
from pathlib import Path

from sidecars.runtime.process import run

SETTINGS = Path("/proc/sys/net/netfilter")
FEWEST, MOST = 2**20, 2**22  # entries, of about 320 bytes while they are in use
MEMORY_PER_ENTRY = 64 * 1024
ZONES = 4  # Neutron has one zone per network, and each may use 1/ZONES of the table


def size_for(memory: int) -> int:
    """Return the table size for a host with `memory` bytes of RAM."""
    return min(max(memory // MEMORY_PER_ENTRY, FEWEST), MOST)


def limit() -> None:
    """Enlarge the table, and cap each zone. Raises `OSError`."""
    wanted = size_for(os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE"))
    size = int((SETTINGS / "nf_conntrack_max").read_text())
    if size < wanted:
        size = wanted
        (SETTINGS / "nf_conntrack_buckets").write_text(str(size // 4))
        (SETTINGS / "nf_conntrack_max").write_text(str(size))
    run("ovs-dpctl", "ct-set-limits", "ovs-system", f"default={size // ZONES}")
