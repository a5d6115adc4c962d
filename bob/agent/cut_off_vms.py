"""Ends the VMs that have outlived Ceph's monitors, so that compute HA restarts them.

Rebuilt monitors refuse a client's old ticket, and librbd never asks for a new one. Such a VM hangs
on its disks for good, so it can neither shut down nor live-migrate.
"""

from __future__ import annotations

import json
import os
import signal
from contextlib import suppress
from xml.etree import ElementTree

from bob.agent.machine import Machine
from computeha.node.disks import RUNNING
from computeha.node.vms import Processes
from sidecars.runtime.files import write_if_changed

NOTED = "/run/bob-cut-off-vms.json"


def note(machine: Machine) -> None:
    """Record the processes of the VMs that use Ceph now."""
    found = {}
    for file in machine.path(RUNNING).glob("*.xml"):
        with suppress(FileNotFoundError):  # the VM has just exited
            status = ElementTree.fromstring(file.read_text())  # noqa: S314  # by libvirt
            if status.find("domain/devices/disk/source[@protocol='rbd']") is not None:
                found[status.findtext("domain/uuid")] = int(status.get("pid", 0))
    write_if_changed(machine.path(NOTED), json.dumps(found))


def end(machine: Machine) -> list[str]:
    """Kill the recorded processes that still run, and return the ids of their VMs."""
    file, processes = machine.path(NOTED), Processes(machine.path("/proc"))
    noted = json.loads(file.read_text()) if file.exists() else {}
    ended = [vm for vm, pid in noted.items() if processes.vm_id(pid) == vm]
    for vm in ended:
        with suppress(ProcessLookupError):
            os.kill(noted[vm], signal.SIGKILL)
    file.unlink(missing_ok=True)
    return ended
