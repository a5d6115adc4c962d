"""Fills the OSDs' PG logs and BlueStore caches, so that their later growth is a leak.

Both have fixed limits, but the soak test's guests would take many hours to reach them.
"""

from contextlib import ExitStack, contextmanager

POOLS, IMAGE = ("vms", "images"), "soak-ballast"
WRITES = 40_000  # a pool has 8 PGs, each with 500 log entries and 3,000 more to detect duplicates


def write(lab, pool):
    """Write to every PG of a pool. Small random writes also make many extents to cache."""
    size = f"--io-size 4K --io-total {4 * WRITES}K --io-pattern rand --rbd-cache=false"
    lab.on("n1", f"rbd bench --io-type write {size} {pool}/{IMAGE}")


@contextmanager
def filled(lab):
    """Keep the images until the end: deleting them would empty the caches."""
    with ExitStack() as images:
        for pool in POOLS:
            images.callback(lab.on, "n1", f"rbd rm {pool}/{IMAGE}")
            lab.on("n1", f"rbd ls {pool} | grep -qx {IMAGE} || rbd create -s 1G {pool}/{IMAGE}")
            write(lab, pool)
        yield
