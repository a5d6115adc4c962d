"""Scripts that remove Bob from a host. Debian packages stay installed."""

from __future__ import annotations

from importlib import resources

from bob.clients.ssh import quote
from bob.provision.agents import (
    BIN_DIR,
    BOB_RUN_DIR,
    BOB_UNIT,
    CONFIG_ROOT,
    CONSUL_USER,
    DATA_ROOT,
    DOCKER_TRUST,
    HA_RUN_DIR,
    HA_UNIT,
    HEALTH_UNIT,
    LEAVE_SECONDS,
    LOOPBACK,
    NOMAD_UNIT,
    UNIT_DIR,
)
from bob.provision.host_report import CLAIM_FILE, WIPING
from bob.provision.rendering import render
from bob.provision.resolver import FORMER_DROP_IN, RESOLV_CONF, RESOLVED_DROP_IN

COMPUTE_HOME = DATA_ROOT / "compute"
"""Exists on hosts that the `compute` service has set up to run VMs."""
LIBVIRT_CONFIG = "/etc/libvirt/libvirtd.conf"
OF_ANOTHER_CLUSTER = 3
"""The script's exit code on a host of another cluster, which it leaves untouched."""
BARE, WIPED = "bare", "wiped"
"""The script's output: the host was already clean, or has now been wiped."""


def let_go_script(claim: str) -> str:
    """Return a script that only stops compute HA, silently, on a host that holds `claim`.

    Afterwards nothing relies on the host, and its watchdog does not reset it. When wiping a whole
    cluster, run this on every host first. Otherwise the remaining hosts would consider the wiped
    ones failed and power them off.
    """
    held = f'[ "$(cat {CLAIM_FILE} 2>/dev/null)" != {quote(claim)} ]'
    return f"{held} || {{\n{_let_go()}}}\n:\n"


def _let_go() -> str:
    return render("let-go.sh.j2", ha_unit=HA_UNIT, run_dir=HA_RUN_DIR)


def _end_vms() -> str:
    return render("end-vms.sh.j2", unit_dir=UNIT_DIR, home=COMPUTE_HOME, libvirt=LIBVIRT_CONFIG)


def blockdev_script() -> str:
    """Return the source of `bob.machine.blockdev`, to run with a host's system Python."""
    return resources.files("bob.machine").joinpath("blockdev.py").read_text(encoding="utf-8")


def wipe_script(claim: str, *, leave: bool = False, erase_osds: bool = False) -> str:
    """Return a script that wipes a host, provided that it holds `claim` ("<cluster> <id>").

    The script is idempotent. It prints `BARE` or `WIPED`, or fails with a reason if something
    cannot be removed. It takes a few seconds, plus 90 s for each unit that hangs.

    With `leave` (not for servers), the Consul agents first leave gracefully, so the node is not
    reported as failed. OSD disks keep their data unless `erase_osds` is set.
    """
    return render(
        "wipe.sh.j2",
        claim=quote(claim),
        claim_file=CLAIM_FILE,
        wiping=WIPING,
        leave=leave,
        blockdev=blockdev_script() if erase_osds else "",
        leave_seconds=LEAVE_SECONDS,
        unit_dir=UNIT_DIR,
        bob_unit=BOB_UNIT,
        health_unit=HEALTH_UNIT,
        ha_unit=HA_UNIT,
        let_go=_let_go(),
        end_tasks=render("end-tasks.sh.j2"),
        end_vms=_end_vms(),
        nomad_unit=NOMAD_UNIT,
        data_root=DATA_ROOT,
        config_root=CONFIG_ROOT,
        program_root=BIN_DIR.parent,
        run_root=BOB_RUN_DIR.parent,
        docker_trust=DOCKER_TRUST,
        user=CONSUL_USER,
        loopback=LOOPBACK,
        resolv_conf=RESOLV_CONF,
        resolved_drop_in=RESOLVED_DROP_IN,
        former_drop_in=FORMER_DROP_IN,
    )
