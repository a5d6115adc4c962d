"""File-backed disks of this host's VMs, and the libvirt backup jobs that snapshot them.

During a job QEMU exports the disks as they were at its start, saving the old content of overwritten
blocks in a scratch file.
"""

from __future__ import annotations

import re
import tempfile
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from xml.etree import ElementTree as ET

from bob.agent.guests import Guest
from bob.agent.machine import Machine
from bob.daemon.parts import Works, paced
from bob.errors import Permanent, Temporary
from bob.provision.agents import BOB_RUN_DIR

OWN_FILE = re.compile(r"disk(\.eph[0-9]+|\.swap)?")
JOBS = Path(BOB_RUN_DIR / "disk-jobs")  # a file for each VM, touched when its job is used
ABANDONED_SECONDS, LOOK_SECONDS = 2 * 86400.0, 3600.0


@dataclass(frozen=True)
class Disk:
    """A file-backed disk. `device` is its name in the guest, like vda."""

    file: Path
    device: str
    format: str

    @property
    def name(self) -> str:
        """Nova's name for the disk, like disk or disk.eph0."""
        return self.file.name


def _domain(guest: Guest) -> ET.Element:
    if (described := guest.virsh("dumpxml")).code:
        raise Temporary(f"the VM is not on this host: {described.output}")
    return ET.fromstring(described.output)  # noqa: S314 - libvirt has written it


def _files(guest: Guest) -> Iterator[Disk]:
    for each in _domain(guest).iterfind("devices/disk[@type='file']"):
        values = {key: value for child in each for key, value in child.attrib.items()}
        if (driver := each.find("driver")) is not None and "file" in values:
            yield Disk(Path(values["file"]), values["dev"], driver.attrib["type"])


def of(guest: Guest) -> list[Disk]:
    """List a VM's local disks, without its config drive. Raises `Permanent` if it has none."""
    if not (found := [each for each in _files(guest) if OWN_FILE.fullmatch(each.name)]):
        raise Permanent("its disk is neither on Ceph nor a file on its host")
    return found


def named(guest: Guest, name: str) -> Disk:
    """Return the VM's local disk or NAS volume by name. Raises `Permanent` if there is none."""
    if found := [each for each in _files(guest) if each.name == name]:
        return found[0]
    raise Permanent(f"the VM has no local disk {name}")


def socket(guest: Guest) -> str:
    """Return the backup job's socket path, in a directory that AppArmor lets QEMU write to."""
    domain = _domain(guest)
    directory = f"domain-{domain.get('id')}-{domain.findtext('name')}"
    return f"/var/lib/libvirt/qemu/{directory}/backup.sock"


def hold_state(guest: Guest, disks: Sequence[Disk]) -> None:
    """Start a backup job for these disks, replacing any left by an interrupted backup."""
    release(guest)
    job = ET.Element("domainbackup", mode="pull")
    ET.SubElement(job, "server", transport="unix", socket=socket(guest))
    listed = ET.SubElement(job, "disks")
    for each in disks:
        (scratch := each.file.with_name(f"backup-scratch.{each.name}")).unlink(missing_ok=True)
        disk = ET.SubElement(listed, "disk", name=each.device, backup="yes", type="file")
        ET.SubElement(disk, "scratch", file=str(scratch))
    mark_used(guest)
    with tempfile.NamedTemporaryFile(buffering=0) as file:
        file.write(ET.tostring(job))
        if (begun := guest.virsh("backup-begin", file.name)).code:
            raise Temporary(f"libvirt cannot begin the backup: {begun.output}")


def mark_used(guest: Guest) -> None:
    """Record that a backup still needs the job."""
    (jobs := guest.machine.path(JOBS)).mkdir(parents=True, exist_ok=True)
    (jobs / guest.id).touch()


def release(guest: Guest) -> None:
    """Abort the VM's backup job, if any. A leftover job would block live migration."""
    if not guest.virsh("backup-dumpxml").code and (ended := guest.virsh("domjobabort")).code:
        raise Temporary(f"libvirt cannot end the backup: {ended.output}")
    guest.machine.path(JOBS / guest.id).unlink(missing_ok=True)


def release_abandoned(machine: Machine) -> float:
    """Abort abandoned backup jobs, and return the seconds until the next check."""
    for marker in machine.path(JOBS).glob("*"):
        if time.time() - marker.stat().st_mtime > ABANDONED_SECONDS:
            release(Guest(machine, marker.name))
    return LOOK_SECONDS


def works(machine: Machine) -> Works:
    """Return the daemon's thread for `release_abandoned`."""
    return paced("disk jobs", partial(release_abandoned, machine))
