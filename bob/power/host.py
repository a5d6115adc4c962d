"""Helpers for rebooting or powering off this host."""

from __future__ import annotations

BOOT_ID = "/proc/sys/kernel/random/boot_id"
TIMER = "bob-power.timer"
COMPUTE_UNIT = "nova-compute"
HOLD_FILE = f"/run/systemd/system/{COMPUTE_UNIT}.service.d/bob-hold.conf"
HOLD = f"[Unit]\nConditionPathExists=!{HOLD_FILE}\n".encode()
"""The drop-in that keeps nova-compute from starting until the next boot."""
STOP_COMPUTE = ("stop", "--job-mode=replace-irreversibly", COMPUTE_UNIT)
"""systemctl's arguments. The compute service's next start request would cancel an ordinary stop."""


def later(verb: str, seconds: int) -> tuple[str, ...]:
    """Return the command that schedules a reboot or poweroff. Stopping `TIMER` cancels it."""
    return (
        "systemd-run",
        "--collect",
        f"--unit={TIMER}",
        f"--on-active={seconds}",
        "--timer-property=AccuracySec=1",
        "systemctl",
        verb,
    )
