"""Creates the store of this host's Ceph monitor, or rebuilds it from the maps on the OSDs."""

from __future__ import annotations

import re
import shutil
import tempfile
import time
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

from bob.agent import ceph_daemons as daemons
from bob.agent.work import Work
from bob.errors import Temporary

COLLECTED = f"{daemons.ROOT}/mon/.collected"


def exists(work: Work) -> bool:
    """Return whether this host has a monitor store."""
    return (daemons.directory_of(work, "mon", work.node) / "keyring").exists()


def create(
    work: Work, mon: Mapping[str, Any], secrets: Mapping[str, str], *, rebuild: bool = False
) -> None:
    """Create the store atomically, unless it exists. `rebuild` uses the maps from `collect`."""
    if exists(work):
        return
    directory = daemons.directory_of(work, "mon", work.node)
    new = directory.with_name(f".{directory.name}.new")
    for old in (directory, new):
        shutil.rmtree(old, ignore_errors=True)
    with tempfile.TemporaryDirectory(prefix="bob-ceph-", dir=work.machine.path("/run")) as name:
        keys, monmap = Path(name, "keyring"), Path(name, "monmap")
        keys.write_text(secrets["keyring"])
        if known := secrets.get("monmap"):
            monmap.write_bytes(known.encode("latin-1"))
        else:
            _make_map(work, mon, monmap)
        daemons.own(Path(name), keys, monmap)
        daemons.make_directory(new)
        inputs = ("--monmap", str(monmap), "--keyring", str(keys))
        mkfs = ("ceph-mon", "--mkfs", "-i", work.node, "--mon-data", str(new))
        daemons.as_ceph(work, *mkfs, *inputs, *daemons.QUIET)
        if rebuild:
            shutil.rmtree(new / "store.db")
            shutil.copytree(work.machine.path(COLLECTED) / "store.db", new / "store.db")
            daemons.own(*new.rglob("*"))
            daemons.as_ceph(work, "ceph-monstore-tool", str(new), "rebuild", "--", *inputs)
    work.check_output("sync", *map(str, new.rglob("*")), str(new))
    new.replace(directory)


def _make_map(work: Work, mon: Mapping[str, Any], file: Path) -> None:
    members = [
        word
        for name, at in mon["mons"].items()
        for word in ("--addv", name, f"[v2:{at}:3300/0,v1:{at}:6789/0]")
    ]
    work.check_output("monmaptool", "--create", "--fsid", mon["fsid"], *members, str(file))


def collect(work: Work, osds: Iterable[Path]) -> int:
    """Gather the OSD maps from these stopped OSDs. Return the newest epoch, or 0 if none."""
    store, read = work.machine.path(COLLECTED), False
    shutil.rmtree(store, ignore_errors=True)
    daemons.make_directory(store)
    for directory in osds:
        try:
            daemons.as_ceph(
                work, "ceph-objectstore-tool", "--no-mon-config", "--data-path", str(directory),
                "--op", "update-mon-db", "--mon-store-path", str(store),
            )  # fmt: skip
        except Temporary as error:
            work.say(f"ceph: {error.message}")
        else:
            read = True
    if not read:
        return 0
    tool = ("ceph-monstore-tool", str(store), "show-versions", "--", "--map-type", "osdmap")
    found = re.search(r"last\s+committed:\s*(\d+)", daemons.as_ceph(work, *tool))
    return int(found[1]) if found else 0


def set_aside(work: Work) -> None:
    """Rename the current store, keeping it as a backup."""
    directory = daemons.directory_of(work, "mon", work.node)
    if directory.exists():
        directory.rename(directory.with_name(f".{directory.name}.{time.time():.0f}.aside"))
