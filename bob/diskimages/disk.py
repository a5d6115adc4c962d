"""Opens a disk image with QEMU, specifying every file and format so that QEMU probes none."""

from __future__ import annotations

import json
import shutil
import struct
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from bob.diskimages import formats, qcow2, vmdk
from bob.diskimages.files import Beside, File, Workspace, base_name, damaged, referenced
from bob.diskimages.formats import SECTOR, VHD_COOKIE
from bob.errors import PreflightRefused, UsageError
from bob.machine.programs import attempt

Options = dict[str, Any]

LARGEST, DEEPEST = 16 * 2**40, 32
WINDOW = 2**31  # bytes per `qemu-img map` call, to bound memory use
DRIVERS = {"vhd": "vpc", "iso": "raw"}
CHECKED = ("qcow2", "vmdk", "vdi", "vhdx")
LEAKS_ONLY = 3  # exit status of `qemu-img check`
EXTERNAL_DATA, DIFFERENCING = 4, b"\0\0\0\4"


@dataclass(frozen=True)
class Disk:
    """An opened disk image. `size` is the virtual size in bytes."""

    file: File
    format: str
    options: Options
    size: int

    @property
    def source(self) -> str:
        """The `json:` pseudo file name for QEMU's tools."""
        return _source(self.options)

    @property
    def gigabytes(self) -> int:
        """The virtual size in GiB, rounded up."""
        return -(-self.size // 2**30)

    def extents(self) -> Iterator[dict[str, Any]]:
        """Yield the `qemu-img map` extents that may hold data."""
        for start in range(0, self.size, WINDOW):
            window = f"--start-offset={start}", f"--max-length={WINDOW}"
            for each in _qemu_img(self.file, self.options, "map", *window):
                if each["data"] and not each["zero"]:
                    yield each


def has_qemu() -> bool:
    """Return whether qemu-img and qemu-nbd are installed."""
    return bool(shutil.which("qemu-img") and shutil.which("qemu-nbd"))


def open_disk(file: File, beside: Beside, work: Workspace, kind: str = "", depth: int = 0) -> Disk:
    """Open and check a disk and its backing files; the default is raw. Raises `UsageError`."""
    if not has_qemu():
        raise PreflightRefused(
            f"reading {file.name} needs qemu-img and qemu-nbd", cure="apt-get install qemu-utils"
        )
    if depth > DEEPEST:
        raise damaged(file.name, f"its backing files form a loop, or are more than {DEEPEST}")
    work.say(f"checking {file.name}")
    kind, opened, parent, parent_kind = kind or formats.detect(file) or "raw", file, "", ""
    _check_header(file, kind)
    if kind == "vmdk":
        opened, parent = vmdk.resolve(file, beside, work)
    options = _options(opened, kind)
    info = _qemu_img(file, options, "info")
    if kind == "qcow2":
        parent = info.get("backing-filename", "")
        parent_kind = "raw" if info.get("backing-filename-format") == "raw" else ""
    if kind in ("qcow2", "vmdk"):
        options["backing"] = None
    disk = Disk(file, kind, options, info["virtual-size"])
    if not 0 < disk.size <= LARGEST:
        raise UsageError(
            f"{file.name} has a size of {disk.gigabytes} GiB",
            cure=f"Bob imports disks of up to {LARGEST >> 40} TiB.",
        )
    _check_content(disk, single=opened is file)
    if parent:
        backing = referenced(file, parent, beside)
        options["backing"] = open_disk(backing, beside, work, parent_kind, depth + 1).options
    return disk


def parts(file: File) -> list[str]:
    """Return the file names of a disk's extents and backing file."""
    kind = formats.detect(file)
    if kind == "qcow2":
        start, length = struct.unpack(">QI", file.read(8, 12).ljust(12, b"\0"))
        name = file.read(start, min(length, 1023)).decode(errors="replace")
        return [base_name(name)] if start else []
    return list(map(base_name, vmdk.parts(file))) if kind == "vmdk" else []


def _source(options: Options) -> str:
    return f"json:{json.dumps(options)}"


def _options(file: File, kind: str) -> Options:
    place: Options = {"driver": "file", "filename": str(file.path)}
    if file.offset:  # tar pads a member to whole sectors
        size = file.size + -file.size % SECTOR
        place = {"driver": "raw", "offset": file.offset, "size": size, "file": place}
    if kind == "vhd" and file.read(0, len(VHD_COOKIE)) != VHD_COOKIE:
        return {"driver": "raw", "size": file.size - SECTOR, "file": place}
    return {"driver": DRIVERS.get(kind, kind), "file": place}


def _qemu_img(file: File, options: Options, *words: str) -> Any:
    ended = attempt("qemu-img", *words, "--output=json", _source(options))
    if ended.code not in (0, LEAKS_ONLY):
        reason = ended.errors.partition("\n")[0].rpartition("': ")[2].removeprefix("qemu-img: ")
        if '" lock' in reason:
            raise UsageError(f"{file.name} is in use", cure="Shut its VM down first.")
        raise damaged(file.name, reason or "qemu-img cannot read it")
    return json.loads(ended.output)


def _check_header(file: File, kind: str) -> None:
    head, fault = file.read(0, SECTOR).ljust(SECTOR, b"\0"), ""
    if kind == "qcow2":
        if head[7] >= 3 and head[79] & EXTERNAL_DATA:
            fault = "keeps its data in an external file"
        elif any(head[32:36]):
            fault = "is encrypted"
    elif kind == "vhd":
        footer = file.read(file.size - SECTOR, SECTOR)
        if not footer.startswith(VHD_COOKIE):
            raise damaged(file.name, "its footer is missing")
        if footer[60:64] == DIFFERENCING:
            fault = "is a differencing disk"
    elif kind == "raw" and file.size % SECTOR:
        raise damaged(file.name, "it ends within a sector")
    if fault:
        raise UsageError(f"{file.name} {fault}", cure="Convert it to a standalone image first.")


def _check_content(disk: Disk, *, single: bool) -> None:
    """Reject a corrupt or truncated image. QEMU would read data past EOF as zeros."""
    file = disk.file
    if disk.format in CHECKED:
        _qemu_img(file, disk.options, "check")
    if single and disk.options["driver"] != "raw":
        end = max((e["offset"] + e["length"] for e in disk.extents() if "offset" in e), default=0)
        if disk.format == "qcow2":
            end = max(end, file.offset + qcow2.compressed_end(file))
        if end > file.offset + file.size:
            raise damaged(file.name, f"it has {file.size} of {end - file.offset} bytes")
