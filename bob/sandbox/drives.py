"""Drives of an emulated host: files of the machine that it sees as /dev/vdb, /dev/vdc, …

The kernel shows every container all block devices of the machine. So a host also gets a /sys/block
of its own with its drives alone: what lists drives there (lsblk, udev's users) finds real ones.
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
# loop_config: file, block size, loop_info64 (its flags are the thirteenth number), reserved words.
_CONFIG = "=II5Q4I64s64s32s2Q8Q"


def stable_name(host: str, drive: str) -> str:
    """The link that udev would make for a drive."""
    return f"/dev/disk/by-id/virtio-{_serial(host, drive)}"


def _serial(host: str, drive: str) -> str:
    return f"SANDBOX-{host}-{drive}".upper()


def attach(host: str, files: Sequence[Path], folder: Path, sysfs: Path) -> list[int]:
    """Make block devices of the files: nodes and `disk/by-id` in `folder`, and the host's `sysfs`.

    They exist as long as somebody holds the returned file descriptors open, or uses them.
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
    """Number of a loop device in front of `file`, and its descriptor."""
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
                if error.errno != errno.EBUSY:  # another process was quicker
                    raise
            else:
                return number, device
    finally:
        os.close(backing)
        os.close(control)


def _describe(name: str, number: int, sysfs: Path, serial: str) -> None:
    """What /sys says of a drive: copied from the loop device, but with a drive's name and model."""
    real, shown = Path(f"/sys/block/loop{number}"), sysfs / "block" / name
    for folder in ("queue", "holders", "slaves", "device"):
        (shown / folder).mkdir(parents=True)
    for file in (*real.glob("*"), *real.glob("queue/*")):
        if file.is_file():
            with contextlib.suppress(OSError):  # some can only be written
                (shown / file.relative_to(real)).write_bytes(file.read_bytes())
    device = f"{_LOOP_MAJOR}:{number}"
    (shown / "uevent").write_text(
        f"MAJOR={_LOOP_MAJOR}\nMINOR={number}\nDEVNAME={name}\nDEVTYPE=disk\n"
    )
    (shown / "queue/rotational").write_text("0\n")
    (shown / "device/model").write_text("Sandbox drive\n")
    (shown / "device/serial").write_text(f"{serial}\n")
    (sysfs / "dev" / device).symlink_to(f"../../block/{name}")
