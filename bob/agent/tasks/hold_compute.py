"""Keep nova-compute from running on this host, and remove VMs that Nova places elsewhere.

args      {"hold": bool, "stop": [uuids]}; a hold does not survive a reboot
result    {"vms": [uuids], "defined": [uuids]}: the VMs still running, and all libvirt domains
"""

from __future__ import annotations

import re
from contextlib import suppress
from typing import Any

from bob.agent import files
from bob.agent.units import QUICK_SECONDS, Units
from bob.agent.work import Work
from bob.errors import DeadlinePassed, Temporary
from bob.power.host import COMPUTE_UNIT, HOLD, HOLD_FILE, STOP_COMPUTE
from bob.provision.rendering import NodeFile
from bob.provision.wiping import COMPUTE_HOME
from bob.waiting import Deadline, wait_for

NAME = "hold-compute"
UNIT, DROP_IN = COMPUTE_UNIT, HOLD_FILE
# Neutron's agents cache ports and ignore database records with an older revision.
AGENTS = ("bob-vm-switch", "bob-vm-router", "bob-vm-dhcp")
SHUTDOWN_SECONDS = 60.0
# A suspended VM's memory is deleted: it no longer matches the disks once the VM runs elsewhere.
KEEP_DATA = ("--keep-nvram", "--keep-tpm", "--managed-save")


def run(work: Work) -> dict[str, Any]:
    """Remove the `stop` VMs, then hold or release nova-compute.

    Raises `Temporary` if a VM cannot be stopped or removed.
    """
    if not work.machine.path(COMPUTE_HOME).exists():
        return {"vms": [], "defined": []}
    if strays := set(work.names("stop")):
        _stop(work, strays)
        _unplug(work, strays)
        _undefine(work, strays)
    (hold if work.args["hold"] else release)(work)
    return {"vms": sorted(_running(work)), "defined": sorted(_defined(work))}


def hold(work: Work) -> None:
    """Stop nova-compute, and keep it from starting."""
    units = Units(work.machine, work.deadline)
    files.replace(work.machine, NodeFile(DROP_IN, HOLD))
    units.reload()
    if units.there(UNIT):
        work.check_output("systemctl", *STOP_COMPUTE)


def release(work: Work) -> None:
    """Lift the hold, restart Neutron's agents and start nova-compute."""
    work.machine.path(DROP_IN).unlink(missing_ok=True)
    Units(work.machine, work.deadline).reload()
    work.machine.run("systemctl", "try-restart", "--no-block", *AGENTS, timeout=QUICK_SECONDS)
    work.machine.run("systemctl", "start", "--no-block", UNIT, timeout=QUICK_SECONDS)


def _running(work: Work) -> set[str]:
    from computeha.node.vms import Processes

    processes = Processes(work.machine.path("/proc"))
    return set(filter(None, map(processes.vm_id, processes.vms())))


def _defined(work: Work) -> set[str]:
    """List libvirt's domains; none if it is down, which must not block a database's recovery."""
    with suppress(DeadlinePassed, Temporary):
        return set(_call(work, "virsh", "list", "--all", "--uuid"))
    return set()


def _unplug(work: Work, vms: set[str]) -> None:
    """Delete the VMs' ports from Open vSwitch.

    If a VM came back here, Neutron would report its old port as plugged before Nova waits for that
    event, and the start would time out.
    """
    for vm in sorted(vms):
        find = ("--bare", "--columns=name", "find", "Interface", f"external_ids:vm-uuid={vm}")
        for port in _call(work, "ovs-vsctl", *find):
            _call(work, "ovs-vsctl", "--no-wait", "--if-exists", "del-port", port)


def _undefine(work: Work, vms: set[str]) -> None:
    """Undefine the domains but keep their data.

    Nova will not move a VM to a host that still has its domain.
    """
    for vm in sorted(vms & _defined(work)):
        _call(work, "virsh", "undefine", *KEEP_DATA, vm)


def _call(work: Work, *argv: str) -> list[str]:
    """Run a command, and return the names that it lists. Raises `Temporary` if it fails."""
    output = work.machine.check_output(*argv, timeout=QUICK_SECONDS)
    return re.findall(r"(?m)^[\w-]+$", output)  # skips warnings


def _stop(work: Work, vms: set[str]) -> None:
    """Shut the VMs down gracefully, then force off any that keep running."""

    def left() -> list[str]:
        return sorted(vms & _running(work))

    for verb in ("shutdown", "destroy"):
        for vm in left():
            work.machine.run("virsh", verb, vm, timeout=SHUTDOWN_SECONDS)
        with suppress(DeadlinePassed):
            limit = Deadline(SHUTDOWN_SECONDS, work.deadline.clock)
            wait_for(lambda: not left(), what="stopping VMs", deadline=limit, interval=1.0)
            return
    raise Temporary(f"{', '.join(left())} did not stop", cure="See: virsh list")
