"""Making a host bare again, as it was before Bob came; the packages it was given stay."""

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
"""Is there where the service `compute` has made the host run virtual machines."""
LIBVIRT_CONFIG = "/etc/libvirt/libvirtd.conf"
OF_ANOTHER_CLUSTER = 3
"""How the script ends on a host that belongs to another cluster; it is left as it is."""
BARE, WIPED = "bare", "wiped"
"""What the script says: the host was bare before, or is now."""


def let_go_script(claim: str) -> str:
    """Shell script that ends compute HA on a host that holds `claim`; it says and changes no more.

    Nothing counts on the host any more afterwards, and its watchdog does not reset it. For a whole
    cluster it has to end everywhere before any host is touched: those that are left would take the
    others for lost, and have them switched off.
    """
    held = f'[ "$(cat {CLAIM_FILE} 2>/dev/null)" != {quote(claim)} ]'
    return f"{held} || {{\n{_let_go()}}}\n:\n"


def _let_go() -> str:
    return render("let-go.sh.j2", ha_unit=HA_UNIT, run_dir=HA_RUN_DIR)


def _end_vms() -> str:
    return render("end-vms.sh.j2", unit_dir=UNIT_DIR, home=COMPUTE_HOME, libvirt=LIBVIRT_CONFIG)


def blockdev_script() -> str:
    """`bob.machine.blockdev`, for a host's own Python."""
    return resources.files("bob.machine").joinpath("blockdev.py").read_text(encoding="utf-8")


def wipe_script(claim: str, *, leave: bool = False, erase_osds: bool = False) -> str:
    """Shell script that makes a host bare, provided that it holds `claim` ("<cluster> <id>").

    It prints `BARE` or `WIPED`, fails with a reason when something could not be removed, and may
    be repeated. `leave`: Consul's agents say goodbye first, so that nobody takes the node for lost;
    for a node that is no server. Takes a few seconds, 90 s more for each unit that hangs.
    The disks of OSDs keep their data, unless `erase_osds`.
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
