"""Shuts down the guests cleanly. Run as a program, it acts only during host shutdown.

libvirt-guests is not used: it presses the power button only once, which a booting guest misses, and
it stops the VMs whenever its unit restarts.
"""

from __future__ import annotations

import time

from sidecars.runtime.process import run

GRACE_SECONDS, PRESS_SECONDS = 180.0, 10.0
LIBVIRT_SECONDS = 60.0  # enough for healthcheck to restart a hung libvirtd
NAME = "bob-vm-guests.service"
# Units stop in reverse order. nova-compute goes first, so Nova still lists the VMs as running.
UNIT = f"""\
[Unit]
Description=Clean shutdown of the VMs
Wants=virt-guest-shutdown.target
After=virt-guest-shutdown.target libvirtd.service systemd-machined.service network-online.target
After=ceph.target ceph-mon.target ceph-osd.target bob-vm-switch.service computeha.service
After=consul-mgmt.service consul-storage.service consul-tenant.service
Before=nova-compute.service

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStop=/usr/bin/python3 {{program}}
TimeoutStopSec={GRACE_SECONDS + 120:.0f}

[Install]
WantedBy=multi-user.target
"""


def _running(end: float, *filters: str) -> list[str]:
    """List the VMs, waiting for a libvirtd that restarts, but not beyond `end`."""
    end = min(end, time.monotonic() + LIBVIRT_SECONDS)
    while True:
        try:
            return run("virsh", "list", "--uuid", *filters).split()
        except OSError:
            if time.monotonic() >= end:
                raise
        time.sleep(1.0)


def shut_down(grace: float) -> list[str]:
    """Shut down all VMs in parallel. Return those forced off after `grace`. Raises `OSError`."""
    end, press = time.monotonic() + grace, 0.0
    for vm in _running(end, "--state-paused"):
        run("virsh", "resume", vm, check=False)
    while (left := _running(end)) and time.monotonic() < end:
        if time.monotonic() >= press:
            mode = [] if press else ["--mode=acpi"]  # retries use the guest agent, if any
            for vm in left:
                run("timeout", "3", "virsh", "shutdown", *mode, vm, check=False)
            press = time.monotonic() + PRESS_SECONDS
        time.sleep(1.0)
    for vm in left:
        run("virsh", "destroy", vm, check=False)
    return left


if __name__ == "__main__" and run("systemctl", "is-system-running", check=False) == "stopping":
    shut_down(GRACE_SECONDS)
