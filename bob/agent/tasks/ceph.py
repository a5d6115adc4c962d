"""Make daemons of Ceph on this host, or remove them.

    args      {"mon": {"fsid": …, "mons": {node: address}}}: a monitor, and a manager if there is a
              key for one; `mons` are the first monitors, and nobody needs them once there are some
              {"osds": [{"id", "uuid", "disk", "size", "wipe", "worked"}]}: a daemon for each disk
              {"remove": ["mon", "mgr"], "remove_osds": [ids]}: first of all, with all they keep
    payload   {"keyring": text, "monmap": text, "mgr": key, "osds": {uuid: key}}
    result    {"lost": [uuids]}: OSDs that have `worked`, and whose disk now reads as blank

The task resumes unfinished work. It erases a disk in two cases only: the operator named it for a
new OSD (`wipe`), or its label shows the OSD that is being removed. A failed read proves nothing.
"""

from __future__ import annotations

import json
import os
import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from bob.agent.machine import Ran
from bob.agent.units import Units
from bob.agent.work import Work
from bob.errors import Permanent, Temporary

NAME = "ceph"
ROOT = "/var/lib/ceph"
USER = "ceph"
GB = 10**9
EDGE = 16 * 2**20  # what is overwritten at both ends of a disk: tables, signatures, labels
LOOK_SECONDS = 30.0
# It would print hundreds of lines about its database otherwise.
QUIET = ("--log-to-stderr=false", "--err-to-stderr=false", "--log-to-file=false")


def run(work: Work) -> dict[str, Any]:
    """See above. Raises `Permanent` for a disk that must not be taken."""
    secrets = json.loads(work.payload) if work.payload else {}
    units = Units(work.machine, work.deadline)
    for kind in work.names("remove"):
        _remove(work, units, kind, work.node)
    for number in work.args.get("remove_osds", ()):
        _release_osd(work, units, str(int(number)))
    if mon := work.args.get("mon"):
        _make_mon(work, mon, secrets)
        units.bring_up(f"ceph-mon@{work.node}", wait=False)
    if key := secrets.get("mgr"):
        _keep_key(work, _folder(work, "mgr", work.node), f"mgr.{work.node}", key)
        units.bring_up(f"ceph-mgr@{work.node}", wait=False)
    lost, refused = [], []
    for osd in work.args.get("osds", ()):
        try:
            if not _bring_up_osd(work, units, osd, secrets["osds"][osd["uuid"]]):
                lost.append(osd["uuid"])
        except (Permanent, Temporary) as error:  # one bad disk must not keep the others down
            refused.append(error)
    if refused:
        raise refused[0]
    return {"lost": lost}


def _bring_up_osd(work: Work, units: Units, osd: Mapping[str, Any], key: str) -> bool:
    """Create and start an OSD. False when its data is gone."""
    number = str(int(osd["id"]))
    unit = f"ceph-osd@{number}"
    if _kept(work, osd) != osd["uuid"]:  # Ceph reuses the number of a purged OSD
        _remove(work, units, "osd", number)
    if not units.active(unit):
        if osd.get("worked") and _is_lost(work, osd):
            _remove(work, units, "osd", number)
            return False
        work.say(f"ceph: {osd['disk']}")
        _make_osd(work, osd, key)
    units.bring_up(unit, wait=False)
    return True


def _is_lost(work: Work, osd: Mapping[str, Any]) -> bool:
    """False when the disk carries the OSD's label, True when it reads as blank.

    Raises `Temporary` in every other case.
    """
    disk, number = str(osd["disk"]), int(osd["id"])
    if disk.startswith("file:"):
        return not (_folder(work, "osd", str(number)) / "block").exists()
    if not Path(disk).exists():
        raise Temporary(f"{disk} is not there", cure="Put it back, or replace it.")
    label = _label(work, disk)
    if _names(label, str(osd["uuid"])):
        return False
    if _is_blank(Path(disk)):
        return True
    found = f"its label cannot be read ({label.output[-200:]})" if label.code else "another label"
    raise Temporary(
        f"{disk} should hold osd.{number}, but has data and {found}; it was left untouched",
        cure="Check the disk and its name on the host: lsblk -o +SERIAL; "
        f"ceph-bluestore-tool show-label --dev {disk}",
    )


def _is_blank(disk: Path) -> bool:
    """Whether both ends read as zeros. Raises `Temporary` when they cannot be read."""
    try:
        with disk.open("rb") as device:
            end = device.seek(0, os.SEEK_END)
            for start in (0, max(end - EDGE, 0)):
                device.seek(start)
                if device.read(EDGE) != bytes(min(EDGE, end)):
                    return False
    except OSError as error:
        raise Temporary(
            f"{disk} cannot be read: {error.strerror}; it was left untouched",
            cure="Check the disk and its cable (dmesg). If it has failed: bob disk replace",
        ) from error
    return end > 0  # a device that went offline reports no size


def _kept(work: Work, osd: Mapping[str, Any]) -> str:
    """The UUID of the disk for which this host keeps files under that number; its own if none."""
    file = _folder(work, "osd", str(int(osd["id"]))) / "fsid"
    return file.read_text().strip() if file.exists() else str(osd["uuid"])


def _label(work: Work, disk: str) -> Ran:
    return work.machine.run(
        "ceph-bluestore-tool", "show-label", "--dev", disk, timeout=LOOK_SECONDS
    )


def _names(label: Ran, identity: str) -> bool:
    """Whether a label was read, and is that of this OSD."""
    return label.code == 0 and bool(identity) and identity in label.output


def _make_mon(work: Work, mon: Mapping[str, Any], secrets: Mapping[str, str]) -> None:
    """Its database: at one moment there is none, at the next one it is whole."""
    folder = _folder(work, "mon", work.node)
    if (folder / "keyring").exists():
        return
    new = folder.with_name(f".{folder.name}.new")
    for old in (folder, new):
        shutil.rmtree(old, ignore_errors=True)
    given = work.machine.path(f"/run/bob-ceph-{os.getpid()}")
    shutil.rmtree(given, ignore_errors=True)
    given.mkdir(mode=0o700)
    try:
        keys, monmap = given / "keyring", given / "monmap"
        keys.write_text(secrets["keyring"])
        if known := secrets.get("monmap"):
            monmap.write_bytes(known.encode("latin-1"))
        else:
            first = [
                word
                for name, at in mon["mons"].items()
                for word in ("--addv", name, f"[v2:{at}:3300/0,v1:{at}:6789/0]")
            ]
            _run(work, "monmaptool", "--create", "--fsid", mon["fsid"], *first, str(monmap))
        _own(given, keys, monmap)
        _make_folder(new)
        _as_ceph(
            work, "ceph-mon", "--mkfs", "-i", work.node, "--mon-data", str(new), "--monmap",
            str(monmap), "--keyring", str(keys), *QUIET,
        )  # fmt: skip
        new.replace(folder)
    finally:
        shutil.rmtree(given, ignore_errors=True)


def _make_osd(work: Work, osd: Mapping[str, Any], key: str) -> None:
    """`ceph-osd --mkfs` finishes what it has begun, and does nothing to what it has finished."""
    number, identity = str(int(osd["id"])), str(osd["uuid"])
    folder = _folder(work, "osd", number)
    _keep_key(work, folder, f"osd.{number}", key)
    block = folder / "block"
    size = []
    if osd["disk"].startswith("file:"):
        free = shutil.disk_usage(folder).free
        if not block.exists() and free < osd["size"]:
            raise Permanent(
                f"{osd['disk']}: {folder} has room for {free // GB} GB only",
                cure="Make room there, or name a smaller file in the inventory.",
            )
        size = [f"--bluestore-block-size={int(osd['size'])}"]
    else:
        if not osd.get("worked"):  # `wipe` was meant for what the disk held before its OSD
            _take_disk(work, str(osd["disk"]), identity, wipe=bool(osd.get("wipe")))
        if not block.is_symlink():
            block.unlink(missing_ok=True)
            block.symlink_to(osd["disk"])
        _own(block.resolve())
    _as_ceph(work, "ceph-osd", "--mkfs", "-i", number, "--osd-uuid", identity, *size, *QUIET)


def _take_disk(work: Work, disk: str, identity: str, *, wipe: bool) -> None:
    """Make sure that the disk is ours. Raises `Permanent` when it holds something else."""
    if _names(_label(work, disk), identity):
        return
    found = work.machine.run("wipefs", "--no-act", "--noheadings", disk, timeout=LOOK_SECONDS)
    if found.code == 0 and not found.output:
        return
    if not wipe:
        raise Permanent(
            f"{disk} is not empty: {' '.join(found.output.split()) or 'it cannot be read'}",
            cure=f"If nobody needs what is on it: bob deploy ceph --wipe {work.node}:{disk}",
        )
    erase(Path(disk))


def erase(disk: Path) -> None:
    """Overwrite both ends. Raises `Temporary` when somebody uses the disk."""
    zeros = bytes(2**20)
    try:
        descriptor = os.open(disk, os.O_WRONLY | os.O_EXCL)
    except OSError as error:
        raise Temporary(f"{disk}: {error.strerror}", cure="See who uses it: lsblk") from error
    try:
        end = os.lseek(descriptor, 0, os.SEEK_END)
        for start in (0, max(end - EDGE, 0)):
            os.lseek(descriptor, start, os.SEEK_SET)
            for _ in range(min(EDGE, end - start) // len(zeros)):
                os.write(descriptor, zeros)
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def _release_osd(work: Work, units: Units, number: str) -> None:
    """Remove an OSD, and erase its disk if the label shows that it is this OSD's."""
    units.stop(f"ceph-osd@{number}", disable=True)
    folder = _folder(work, "osd", number)
    block, fsid = folder / "block", folder / "fsid"
    if block.is_symlink() and block.exists() and fsid.exists():
        disk = block.resolve()
        if _names(_label(work, str(disk)), fsid.read_text().strip()):
            erase(disk)
        else:
            work.say(f"ceph: {disk} does not show the label of osd.{number}; it is not erased")
    shutil.rmtree(folder, ignore_errors=True)


def _remove(work: Work, units: Units, kind: str, name: str) -> None:
    """Stop a daemon for good and delete its directory. No disk is written to."""
    units.stop(f"ceph-{kind}@{name}", disable=True)
    shutil.rmtree(_folder(work, kind, name), ignore_errors=True)


def _keep_key(work: Work, folder: Path, entity: str, key: str) -> None:
    _make_folder(folder)
    new = folder / ".keyring.new"
    descriptor = os.open(new, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
    with os.fdopen(descriptor, "w") as file:
        file.write(f"[{entity}]\nkey = {key}\n")
    _own(new)
    new.replace(folder / "keyring")


def _folder(work: Work, kind: str, name: str) -> Path:
    return work.machine.path(f"{ROOT}/{kind}/ceph-{name}")


def _make_folder(folder: Path) -> None:
    folder.mkdir(mode=0o750, exist_ok=True)
    _own(folder)


def _own(*places: Path) -> None:
    for place in places:
        shutil.chown(place, USER, USER)


def _as_ceph(work: Work, *argv: str) -> None:
    """Daemons write as this user, and could not open what root has made."""
    _run(work, "setpriv", f"--reuid={USER}", f"--regid={USER}", "--init-groups", *argv)


def _run(work: Work, *argv: str) -> None:
    ran = work.machine.run(*argv, timeout=work.deadline.left())
    if ran.code:
        said = " ".join(ran.output.splitlines()[-3:])
        raise Temporary(f"{' '.join(argv[:6])}: ended with {ran.code}: {said}")
