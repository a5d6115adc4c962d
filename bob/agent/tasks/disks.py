"""List this host's disks and whether they are empty, without writing to them.

args      {"light": path, "on": bool}: switch this disk's locate LED, if the enclosure has one
          that `ledctl` (Debian package ledmon) supports
result    {"disks": [Disk], "memory": bytes, "emulated": bool, "aes": bool}

`emulated` means a container, which has only the drives passed to it. `aes` means that the CPU has
AES instructions, which make encryption almost free.
"""

from __future__ import annotations

import os
import shutil
from dataclasses import asdict
from typing import Any

from bob import logs
from bob.agent.work import Work
from bob.machine.programs import run as run_program

NAME = "disks"
SECONDS = 60.0


def run(work: Work) -> dict[str, Any]:
    """Switch the locate LED if requested, and report the hardware."""
    from bob.discovery import hardware

    if light := work.args.get("light"):
        _switch(work, str(light), on=bool(work.args.get("on")))
    found = hardware.parse(
        work.node, run_program("sh", "-s", text=hardware.SCRIPT, seconds=SECONDS)
    )
    virtual = work.machine.run("systemd-detect-virt", "--quiet", "--container", timeout=SECONDS)
    return {
        "disks": [asdict(disk) for disk in found.disks],
        "memory": found.memory,
        "emulated": virtual.code == 0,
        "aes": " aes" in work.machine.path("/proc/cpuinfo").read_text(),
    }


def _switch(work: Work, disk: str, *, on: bool) -> None:
    """Switch a disk's locate LED. Best effort, since few enclosures support it."""
    if shutil.which("ledctl"):
        what = f"{'locate' if on else 'locate_off'}={os.path.realpath(disk)}"
        ended = work.machine.run("ledctl", what, timeout=SECONDS)
        if ended.code:
            logs.get().info("locate LED not set", disk=disk, said=ended.output.strip())
