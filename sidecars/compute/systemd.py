"""Installs and starts a compute host's systemd units."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from pathlib import Path

from sidecars.compute.units import STARTED, version_of
from sidecars.runtime.files import write_if_changed
from sidecars.runtime.log import LOG
from sidecars.runtime.process import run

UNITS = Path("/etc/systemd/system")
AT_BOOT = UNITS / "multi-user.target.wants"
INVOCATIONS = Path("/run/systemd/units")


def systemctl(*words: str, check: bool = True) -> str:
    """Run systemctl and return its output."""
    return run("systemctl", *words, check=check)


def write(place: Path, text: str) -> bool:
    """Write a file with mode 0600, and return whether it changed."""
    return write_if_changed(place, text, 0o600)


def bring_up(wanted: Mapping[str, str]) -> list[str]:
    """Install, enable and start the units, restarting outdated ones. Return those still down."""
    changed = [write(UNITS / f"{name}.service", text) for name, text in wanted.items()]
    if any(changed):
        systemctl("daemon-reload")
    if not all((AT_BOOT / f"{name}.service").is_symlink() for name in wanted):
        systemctl("enable", *wanted)  # always reloads all of systemd's units
    down = stopped(wanted)
    for name, text in wanted.items():
        stamp = STARTED / name
        known = stamp.read_text().strip() if stamp.exists() else ""
        if known != version_of(text):
            LOG.info("starting %s", name)
            systemctl("restart", name)
        elif name in down:
            systemctl("start", name, check=False)
    return stopped(wanted)


def stopped(units: Iterable[str]) -> list[str]:
    """Return the units that are not running.

    Units with an unmet start condition are excluded, since compute HA may be holding them back.
    """
    shown = systemctl("show", "-p", "ActiveState,ConditionResult", *units).split("\n\n")
    runs = ("ActiveState=active", "ConditionResult=no")
    return [
        name
        for name, lines in zip(units, shown, strict=True)
        if not any(line in runs for line in lines.splitlines())
    ]


def invocations() -> int:
    """Return a value that changes whenever a unit on this host starts or stops."""
    return INVOCATIONS.stat().st_mtime_ns
