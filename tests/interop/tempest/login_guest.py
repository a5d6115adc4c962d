"""Bob's Debian image with checksum offload turned off, which the sandbox's switch cannot finish.

`bob launch` asks for that in a VM's metadata, where Tempest puts nothing.
"""

from __future__ import annotations

import subprocess
import tempfile
from pathlib import Path
from typing import Any

from bob.cloud import defaults, guest

NAME = "debian-without-offload"
DROP_INS = "/etc/systemd/network/99-default.link.d"


def image(api: Any) -> Any:
    """Uploaded if it is missing."""
    if found := defaults.find_image(api, NAME):
        return found
    with tempfile.TemporaryDirectory() as work:
        disk = Path(work, "disk")
        subprocess.run(["qemu-img", "convert", "-O", "raw", guest.ensure(print), disk], check=True)
        Path(work, "offload.conf").write_text("[Link]\nTransmitChecksumOffload=no\n")
        subprocess.run(
            ["debugfs", "-w", "-f", "-", f"{disk}?offset={guest.FIRST * guest.SECTOR}"],
            input=f"mkdir {DROP_INS}\ncd {DROP_INS}\nwrite offload.conf offload.conf\n",
            text=True, cwd=work, check=True, stdout=subprocess.DEVNULL,
        )  # fmt: skip
        return api.image.create_image(
            NAME, filename=str(disk), disk_format="raw", container_format="bare",
            visibility="public", wait=True, **guest.PROPERTIES,
        )  # fmt: skip
