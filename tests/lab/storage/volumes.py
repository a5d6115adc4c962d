"""Tiers, and a VM named `db` with volumes on them."""

from contextlib import contextmanager

from tests.lab.company import eventually
from tests.lab.everyday import inside, run


@contextmanager
def tier(cloud, name, verb, *words):
    cloud.bob("storage", *verb.split(), name, *words, "--yes")
    try:
        yield
    finally:
        gone = "storage", "tier", "rm", name, "--yes"
        eventually(lambda: run(cloud, *gone).returncode == 0, f"the removal of {name}")


@contextmanager
def vm(studio, *disks):
    studio.launch("db")
    try:
        for each in disks:
            studio.bob("vm", "disk", "add", "db", "1", *each.split())
        studio.ssh("db", f"until [ -b /dev/vd{'abcdef'[len(disks)]} ]; do sleep 1; done")
        yield
    finally:
        for kind in ("vm", "backups"):
            run(studio.cloud, kind, "rm", "db", "--yes")


def write(studio, word):
    studio.ssh("db", f"for d in /dev/vd[b-z]; do echo {word} | dd of=$d conv=fsync; done")


def read(studio):
    return inside(studio.cloud, "db", "head -qn1 /dev/vd[b-z]", "--key", studio.key)


def tiers(studio):
    return [
        (e["tier"], e["encrypted"]) for e in studio.asked("vm", "disk", "ls", "db")["disks"][1:]
    ]
