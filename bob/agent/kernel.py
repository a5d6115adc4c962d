"""Keeps the kernel's settings of a real host fit for a cluster. A container has none of its own."""

from __future__ import annotations

from functools import partial

from bob.agent import files
from bob.agent.machine import Machine
from bob.daemon.parts import Works, repeated
from bob.provision.rendering import text_file

# The kernel's 1,024 neighbours are too few for three networks of 300 hosts, with their routers.
AT_LEAST = {
    "/proc/sys/net/ipv4/neigh/default/gc_thresh3": 16384,
    "/proc/sys/net/ipv4/neigh/default/gc_thresh2": 8192,
    "/proc/sys/net/ipv4/neigh/default/gc_thresh1": 4096,
}
WATCHDOGS = ("ipmi_watchdog", "softdog")  # udev loads the other drivers by their hardware
MODULES_FILE = "/etc/modules-load.d/bob-watchdog.conf"
SECONDS = 60.0


def works(machine: Machine) -> Works:
    """The part of the daemon that does this."""
    if machine.is_container():
        return {}
    return repeated("kernel", partial(reconcile, machine), SECONDS, expected=(OSError, ValueError))


def reconcile(machine: Machine) -> None:
    """Have a watchdog driver that is loaded now be loaded at each boot, and raise the limits."""
    if loaded := [name for name in WATCHDOGS if machine.path(f"/sys/module/{name}").exists()]:
        wanted = text_file(MODULES_FILE, "".join(f"{name}\n" for name in loaded))
        if files.differing(machine, [wanted]):
            files.replace(machine, wanted)
    for name, least in AT_LEAST.items():
        if int(machine.path(name).read_text()) < least:
            machine.path(name).write_text(f"{least}\n")
