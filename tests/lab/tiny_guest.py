"""An image that boots in a second and idles at no cost. It has no network and no login."""

from __future__ import annotations

import os
import subprocess
import tempfile
from pathlib import Path
from typing import Any

from bob.cloud import defaults

SOURCE = Path(__file__).with_suffix(".S")
SIZE = 2**20


def disk(disk_format: str = "raw") -> bytes:
    """The disk in one of QEMU's formats."""
    with tempfile.TemporaryDirectory() as directory:
        code, sector = Path(directory, "guest.o"), Path(directory, "sector")
        subprocess.run(["as", "--32", "-o", code, SOURCE], check=True)
        link = ["ld", "-m", "elf_i386", "-Ttext=0x7c00", "-e", "0x7c00", "--oformat=binary"]
        subprocess.run([*link, "-o", sector, code], check=True)
        os.truncate(sector, SIZE)
        made = Path(directory, "disk")
        subprocess.run(
            ["qemu-img", "convert", "-f", "raw", "-O", disk_format, sector, made], check=True
        )
        return made.read_bytes()


def image(api: Any, name: str = "tiny", **properties: str) -> Any:
    """The public image of this name, uploaded if it is missing."""
    return defaults.find_image(api, name) or api.image.create_image(
        name, data=disk(), disk_format="raw", container_format="bare", visibility="public",
        wait=True, **properties,
    )  # fmt: skip
