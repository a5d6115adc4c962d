"""The steps of a reboot or a shutdown on this host.

args      {"action": one of ACTIONS, "boot": a boot id}
result    {"boot": the current boot id, "forced": VMs that ignored the power button}
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from bob.agent.tasks import hold_compute, vms
from bob.agent.work import Work
from bob.errors import BobError
from bob.power.host import BOOT_ID, TIMER, later
from bob.provision.agents import HA_UNIT, NOMAD_UNIT
from sidecars.compute import guests
from sidecars.compute.units import HOME

NAME = "power"


def run(work: Work) -> dict[str, Any]:
    """Run the action, but only if `boot` matches the current boot id."""
    boot = work.machine.path(BOOT_ID).read_text().strip()
    action = work.args.get("action") if work.args.get("boot") == boot else None
    return {"boot": boot, "forced": (ACTIONS[action](work) if action else None) or []}


def _units(work: Work, verb: str, *names: str) -> None:
    """Run a systemctl verb on each unit, ignoring failures: not every host has every unit."""
    for name in names:
        work.machine.run("systemctl", *verb.split(), name, timeout=work.deadline.left())


def _stop_guests(work: Work) -> list[str]:
    """Stop nova-compute, shut down the VMs, and return those that had to be forced off.

    Nova does not see the VMs stop, so it restarts them when the host boots. They are shut down even
    if nova-compute cannot be stopped, because their storage is about to go away.
    """
    if not work.machine.path(HOME).exists():
        return []
    try:
        hold_compute.hold(work)
    except (BobError, OSError) as error:
        work.say(f"nova-compute may still be running: {error}")
    return guests.shut_down(work.args["grace"])


def _stop_service(work: Work) -> None:
    selected = f"--filter=name=^{work.args['service']}-"
    if found := work.check_output("docker", "ps", "-q", selected).split():
        work.check_output("docker", "stop", "--time=60", *found)


def _later(work: Work, verb: str, seconds: int) -> None:
    _units(work, "stop", TIMER)
    work.check_output(*later(verb, seconds))


def _reboot(work: Work) -> None:
    vms.run(work)
    _later(work, "reboot", 2)


def _resume(work: Work) -> None:
    _units(work, "stop", TIMER)
    _units(work, "start --no-block", HA_UNIT, NOMAD_UNIT)
    if work.machine.path(hold_compute.DROP_IN).exists():
        hold_compute.release(work)


ACTIONS: Mapping[str, Callable[[Work], list[str] | None]] = {
    "reboot": _reboot,
    "stop-guests": _stop_guests,
    # computeha disarms the watchdog only while the servers respond. Left armed, the watchdog would
    # reset the host.
    "stop-agents": lambda work: _units(work, "stop", NOMAD_UNIT, HA_UNIT),
    "stop-service": _stop_service,
    "off": lambda work: _later(work, "poweroff", work.args["delay"]),
    "resume": _resume,
}
