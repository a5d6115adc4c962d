"""Erase the disks that the user named in this operation.

args      {"disks": [{"path", "identity", "osd", "fingerprint"}]}: see `blockdev.Target`
"""

from __future__ import annotations

from typing import Any

from bob.agent.work import Work
from bob.errors import Permanent
from bob.machine.blockdev import Devices, Refused, Target

NAME = "erase"


def run(work: Work) -> dict[str, Any]:
    """Erase the disks. Raises `Permanent` if one is in use, has changed or is unwritable."""
    devices = Devices(work.machine.path("/"))
    for disk in work.args["disks"]:
        target = Target(**disk)
        work.say(f"erase: {target.path}")
        try:
            devices.erase(target)
        except Refused as error:
            raise Permanent(
                f"{error}; it was not erased", cure="Check the disk: lsblk -o +SERIAL,WWN"
            ) from error
        except OSError as error:
            raise Permanent(
                f"{target.path} cannot be erased: {error.strerror}",
                cure="Check the disk and its cable: dmesg",
            ) from error
    return {}
