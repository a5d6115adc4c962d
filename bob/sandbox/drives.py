"""File-backed drives that an emulated host sees as /dev/vdb, /dev/vdc, …

The kernel shows all of the machine's block devices to every container. Each host therefore gets its
own /sys/block, in which lsblk and udev clients see only its drives, as if they were real.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import os
import shutil
import struct
from collections.abc import Sequence
from pathlib import Path

CONTROL = Path("/dev/loop-control")
_GET_FREE, _CONFIGURE = 0x4C82, 0x4C0A  # linux/loop.h
_AUTOCLEAR = 4
_LOOP_MAJOR = 7
# struct loop_config: fd, block size, loop_info64 (including lo_flags), reserved words.
_CONFIG = "=II5Q4I64s64s32s2Q8Q"


def stable_name(host: str, drive: str) -> str:
    """Return the /dev/disk/by-id path that udev would create for a drive."""
    return f"/dev/disk/by-id/virtio-{_serial(host, drive)}"


def _serial(host: str, drive: str) -> str:
    return f"SANDBOX-{host}-{drive}".upper()


def attach(host: str, files: Sequence[Path], folder: Path, sysfs: Path) -> list[int]:
    """Attach the files as loop devices and return their file descriptors.

    Creates the device nodes and `disk/by-id` in `folder`, and their entries in `sysfs`. A device
    exists as long as its descriptor is open or it is in use.
    """
    shutil.rmtree(sysfs, ignore_errors=True)
    for part in ("block", "dev"):
        (sysfs / part).mkdir(parents=True)
    shutil.rmtree(folder / "disk", ignore_errors=True)
    (folder / "disk/by-id").mkdir(parents=True)
    held = []
    for file in files:
        number, descriptor = _loop(file, folder / file.name)
        held.append(descriptor)
        _describe(file.name, number, sysfs, _serial(host, file.name))
        link = folder / stable_name(host, file.name).removeprefix("/dev/")
        link.symlink_to(f"../../{file.name}")
    return held


def _loop(file: Path, node: Path) -> tuple[int, int]:
    """Attach `file` to a free loop device; return the device's number and descriptor."""
    control = os.open(CONTROL, os.O_RDWR)
    backing = os.open(file, os.O_RDWR)
    try:
        while True:
            number = fcntl.ioctl(control, _GET_FREE)
            node.unlink(missing_ok=True)
            os.mknod(node, 0o600 | 0o060000, os.makedev(_LOOP_MAJOR, number))
            device = os.open(node, os.O_RDWR)
            config = struct.pack(
                _CONFIG, backing, 0, *[0] * 5, 0, 0, 0, _AUTOCLEAR, b"", b"", b"", *[0] * 10
            )
            try:
                fcntl.ioctl(device, _CONFIGURE, config)
            except OSError as error:
                os.close(device)
                if error.errno != errno.EBUSY:  # EBUSY: another process took the device first
                    raise
            else:
                return number, device
    finally:
        os.close(backing)
        os.close(control)


def _describe(name: str, number: int, sysfs: Path, serial: str) -> None:
    """Write a drive's sysfs entry: a copy of the loop device's, with a drive's name and model."""
    real, shown = Path(f"/sys/block/loop{number}"), sysfs / "block" / name
    for folder in ("queue", "holders", "slaves", "device"):
        (shown / folder).mkdir(parents=True)
    for file in (*real.glob("*"), *real.glob("queue/*")):
        if file.is_file():
            with contextlib.suppress(OSError):  # some attributes are write-only
                (shown / file.relative_to(real)).write_bytes(file.read_bytes())
    device = f"{_LOOP_MAJOR}:{number}"
    (shown / "uevent").write_text(
        f"MAJOR={_LOOP_MAJOR}\nMINOR={number}\nDEVNAME={name}\nDEVTYPE=disk\n"
    )
    (shown / "queue/rotational").write_text("0\n")
    (shown / "device/model").write_text("Sandbox drive\n")
    (shown / "device/serial").write_text(f"{serial}\n")
    (sysfs / "dev" / device).symlink_to(f"../../block/{name}")
