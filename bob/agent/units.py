"""Starts, stops and waits for this host's systemd units.

A unit is stale from just before one of its files is replaced until it has restarted. See
`bob.provision.install` for the marker files.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping

from bob.agent.machine import Machine
from bob.errors import DeadlinePassed, Temporary
from bob.provision.install import STALE
from bob.waiting import Deadline, sleep

QUICK_SECONDS = 15.0  # systemd responds immediately unless the host is overloaded
SETTLE_SECONDS = 2.0  # time for a unit without readiness notification to fail on a bad file
LOOK_SECONDS = 0.2
JOURNAL_LINES = 30
SAID_LINES = 5
NOISE = "remains running after unit stopped"  # systemd logs this for each Nomad task process
# Tokens are UUIDs, and gossip keys are 32 bytes in base64.
SECRET = re.compile(
    r"\b[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}\b|[A-Za-z0-9+/]{43}="
)


class Units:
    """Controls systemd units, within `deadline`."""

    def __init__(self, machine: Machine, deadline: Deadline) -> None:
        self._machine = machine
        self._deadline = deadline
        self._marks = machine.path(STALE)

    def mark(self, units: Iterable[str]) -> None:
        """Mark the units as stale."""
        self._marks.mkdir(parents=True, exist_ok=True)
        for unit in units:
            (self._marks / unit).touch()

    def unmark(self, unit: str) -> None:
        """Clear the unit's stale mark."""
        (self._marks / unit).unlink(missing_ok=True)

    def ends(self, unit: str) -> None:
        """Prepare for the unit to exit deliberately and be restarted by systemd.

        Clears its stale mark and resets its restart counter, because `bob doctor` treats repeated
        restarts as failures.
        """
        self._machine.run("systemctl", "reset-failed", unit, timeout=QUICK_SECONDS)
        self.unmark(unit)

    def stale(self) -> frozenset[str]:
        """Return the units that may be running with outdated files."""
        if not self._marks.is_dir():
            return frozenset()
        return frozenset(mark.name for mark in self._marks.iterdir())

    def reload(self) -> None:
        """Make systemd reload its unit files."""
        self._systemctl("daemon-reload")

    def there(self, unit: str) -> bool:
        """Return whether the unit exists. A node provisioned by an older Bob lacks newer units."""
        return self._show(unit)["LoadState"] == "loaded"

    def active(self, unit: str) -> bool:
        """Return whether the unit is running and ready."""
        return self._show(unit)["ActiveState"] == "active"

    def stop(self, unit: str, *, disable: bool = False) -> None:
        """Stop the unit if it exists, and optionally disable it."""
        if self.there(unit):
            self._systemctl(*(("disable", "--now") if disable else ("stop",)), unit)
        if disable:
            self.unmark(unit)

    def interrupt(self, unit: str, seconds: float) -> None:
        """Send SIGINT to the unit's main process and wait up to `seconds` for it to exit."""
        first = self._show(unit)["MainPID"]
        if first in ("", "0"):
            return
        self._systemctl("kill", "--kill-who=main", "--signal=INT", unit)
        ended = Deadline(min(seconds, self._deadline.left()), self._deadline.clock)
        while self._show(unit)["MainPID"] == first and not ended.passed():
            sleep(LOOK_SECONDS, self._deadline.clock)

    def bring_up(self, unit: str, *, wait: bool = True) -> bool:
        """Enable and restart the unit if it is stale or down. Return False if it was neither.

        With `wait`, a failed start raises `Temporary` with the last lines of the unit's journal.
        """
        if unit not in self.stale() and self.active(unit):
            return False
        self._machine.run("systemctl", "reset-failed", unit, timeout=QUICK_SECONDS)
        self._systemctl("enable", unit)
        if not wait:
            self._systemctl("restart", "--no-block", unit)
            self.unmark(unit)
            return True
        try:
            ran = self._machine.run("systemctl", "restart", unit, timeout=self._deadline.left())
        except DeadlinePassed:
            raise self._down(unit, "not ready in time") from None
        if ran.code:
            raise self._down(unit, "did not start")
        self._settle(unit)
        self.unmark(unit)
        return True

    def _settle(self, unit: str) -> None:
        first = self._show(unit)
        if first["Type"] == "notify":
            return
        settled = Deadline(SETTLE_SECONDS, self._deadline.clock)
        while not settled.passed():
            now = self._show(unit)
            if now["ActiveState"] != "active" or now["MainPID"] != first["MainPID"]:
                raise self._down(unit, "started and exited")
            sleep(LOOK_SECONDS, self._deadline.clock)

    def _show(self, unit: str) -> Mapping[str, str]:
        properties = "LoadState,ActiveState,MainPID,Type"
        shown = self._machine.check_output(
            "systemctl", "show", "-p", properties, f"{unit}.service", timeout=QUICK_SECONDS
        )
        found = dict.fromkeys(properties.split(","), "")
        for line in shown.splitlines():
            name, _, value = line.partition("=")
            found[name] = value
        return found

    def _systemctl(self, *words: str) -> None:
        self._machine.check_output("systemctl", *words, timeout=self._deadline.left())

    def _down(self, unit: str, what: str) -> Temporary:
        try:
            output = self._machine.run(
                "journalctl", "-u", unit, "-n", str(JOURNAL_LINES), "-o", "cat", "--no-pager",
                timeout=QUICK_SECONDS,
            ).output  # fmt: skip
        except DeadlinePassed as error:  # a journalctl timeout must not hide the unit's failure
            output = str(error)
        lines = [
            line for line in SECRET.sub("[redacted]", output).splitlines() if NOISE not in line
        ]
        said = " | ".join(lines[-SAID_LINES:])
        return Temporary(f"{unit} {what}: {said}", cure=f"See journalctl -u {unit} on the node.")
