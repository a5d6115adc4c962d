"""Maintains the kernel settings a cluster needs, except in containers, which share a kernel."""

from __future__ import annotations

from functools import partial

from bob.agent import files
from bob.agent.machine import Machine
from bob.daemon.parts import Works, repeated
from bob.errors import BobError
from bob.provision.rendering import text_file

# The default of 1,024 ARP entries is too low for three networks of 300 hosts plus routers.
AT_LEAST = {
    "/proc/sys/net/ipv4/neigh/default/gc_thresh3": 16384,
    "/proc/sys/net/ipv4/neigh/default/gc_thresh2": 8192,
    "/proc/sys/net/ipv4/neigh/default/gc_thresh1": 4096,
}
WATCHDOGS = ("ipmi_watchdog", "softdog")  # udev loads other drivers on detecting the hardware
MODULES_FILE = "/etc/modules-load.d/bob-watchdog.conf"
SECONDS = 60.0


def works(machine: Machine) -> Works:
    """Return the worker that maintains the settings, or none in a container."""
    if machine.is_container():
        return {}
    return repeated(
        "kernel", partial(reconcile, machine), SECONDS, expected=(BobError, OSError, ValueError)
    )


def reconcile(machine: Machine) -> None:
    """Persist the loaded watchdog drivers across reboots, and raise the ARP table limits."""
    if loaded := [name for name in WATCHDOGS if machine.path(f"/sys/module/{name}").exists()]:
        wanted = text_file(MODULES_FILE, "".join(f"{name}\n" for name in loaded))
        if files.differing(machine, [wanted]):
            files.replace(machine, wanted)
    for name, least in AT_LEAST.items():
        if int(machine.path(name).read_text()) < least:
            machine.path(name).write_text(f"{least}\n")
