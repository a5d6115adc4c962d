"""Tell which disks this host has, and whether they are empty. Changes nothing on them.

    args      {"light": path, "on": bool}: the light at the bay of this disk, if its case has one
              that `ledctl` (Debian's package ledmon) can switch
    result    {"disks": [Disk], "memory": bytes, "emulated": bool, "aes": bool}

`emulated`: a container, which has no drives of its own but those it was given. `aes`: the processor
encrypts, so that it costs next to nothing.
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
    """See above."""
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
    """Few cases can do it, and nobody has to wait for it."""
    if shutil.which("ledctl"):
        what = f"{'locate' if on else 'locate_off'}={os.path.realpath(disk)}"
        ended = work.machine.run("ledctl", what, timeout=SECONDS)
        if ended.code:
            logs.get().info("locate LED not set", disk=disk, said=ended.output.strip())
