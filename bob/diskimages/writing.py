"""Writes a VM's disks as qcow2 files, or as an OVA.

The OVF names hardware that every hypervisor has. Bob's own bus and NIC are in extra settings.
"""

from __future__ import annotations

import hashlib
import json
import tarfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from jinja2 import Environment, StrictUndefined

from bob.diskimages.appliance import Appliance
from bob.errors import Permanent
from bob.machine.programs import attempt

TEMPLATE = Path(__file__).with_name("export.ovf.j2")
OUTPUTS = {".qcow2": ("-Oqcow2",), ".vmdk": ("-Ovmdk", "-osubformat=streamOptimized")}
SECONDS = 86400.0


@dataclass(frozen=True)
class Written:
    """An exported disk file. `size` is the virtual size in bytes."""

    file: Path
    size: int


def convert(source: Path, kind: str, target: Path, size: int = 0) -> Written:
    """Convert a disk from format `kind` to that of `target`'s extension; delete the source.

    A disk smaller than `size` is grown to it.
    """
    source, given = source.absolute(), f"-f{kind}"
    found = json.loads(_qemu_img("info", "--output=json", given, str(source)))
    if "backing-filename" in found or "data-file" in found.get("format-specific", {}).get(
        "data", {}
    ):
        raise Permanent("the disk refers to another file")
    if size > found["virtual-size"]:
        _qemu_img("resize", given, str(source), str(size))
    _qemu_img("convert", given, *OUTPUTS[target.suffix], str(source), str(target.absolute()))
    source.unlink()
    return Written(target, max(size, found["virtual-size"]))


def _qemu_img(*words: str) -> str:
    if (ended := attempt("qemu-img", *words, seconds=SECONDS)).code:
        raise Permanent(f"cannot convert the disk: {ended.errors.strip()}")
    return ended.output


def write_ova(vm: Appliance, disks: Sequence[Written], target: Path) -> None:
    """Pack VMDKs with a descriptor and a manifest, which are written beside `target`."""
    environment = Environment(undefined=StrictUndefined, autoescape=True, trim_blocks=True)
    descriptor, manifest = target.with_name("vm.ovf"), target.with_name("vm.mf")
    text = environment.from_string(TEMPLATE.read_text(encoding="utf-8")).render(vm=vm, disks=disks)
    descriptor.write_text(text, encoding="utf-8")
    files = [each.file for each in disks]
    manifest.write_text("".join(f"SHA256({f.name})= {_sum(f)}\n" for f in (descriptor, *files)))
    with tarfile.open(target, "w", format=tarfile.GNU_FORMAT) as archive:
        for each in (descriptor, manifest, *files):
            archive.add(each, each.name)
            each.unlink()


def _sum(file: Path) -> str:
    with file.open("rb") as source:
        return hashlib.file_digest(source, "sha256").hexdigest()
