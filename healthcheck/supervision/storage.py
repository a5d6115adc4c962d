"""Probes I/O to Ceph from this host, and judges the results."""

from __future__ import annotations

import select
import subprocess
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from bob.daemon.host_faults import STORAGE
from bob.machine import programs
from healthcheck.findings import Finding, Level, ok
from sidecars.compute.units import CEPH, CONFIG

CHILD = ("/usr/bin/python3", "-I", str(Path(__file__).with_name("storage_child.py")))
TIMEOUT_SECONDS = 10
SILENT_SECONDS = 45.0  # covers the child's own timeouts and its startup on a busy host
OK, TIMEOUT, UNREACHABLE = "ok", "timeout", "unreachable"
HANGS = (TIMEOUT, UNREACHABLE)
REPORT_AFTER, FAULT_AFTER = 3, 6  # failed attempts in a row, each by a new client
WITNESS_SECONDS = 120.0  # longer than `FAULT_AFTER` attempts: a shared outage has no witness
CONNECTION = "the connection to Ceph"


@dataclass(frozen=True, slots=True)
class Storage:
    """The recent results of the Ceph I/O probe.

    `stalled` means that requests have timed out since the last success. Otherwise only new
    connections are known to fail, and the VMs may be fine.
    """

    answer: str = ""
    ok_since: float = float("inf")
    failures: int = 0
    stalled: bool = False

    @property
    def fault(self) -> str:
        """The fault to report to compute HA, or ""."""
        if self.failures < FAULT_AFTER or self.answer not in HANGS:
            return ""
        return STORAGE if self.stalled else CONNECTION

    def is_witness(self, now: float) -> bool:
        """Return whether I/O has worked for `WITNESS_SECONDS`; see `HostFaults.storage_ok`."""
        return now - self.ok_since >= WITNESS_SECONDS


def advance(before: Storage, answer: str, now: float, *, saturated: bool) -> Storage:
    """Add a probe result. Failures do not count while the CPUs are saturated. Pure."""
    if answer == OK:
        return Storage(answer, min(before.ok_since, now))
    if (answer in HANGS) != (before.answer in HANGS):
        before = Storage()
    failures = before.failures + (not saturated)
    return Storage(answer, failures=failures, stalled=before.stalled or answer == TIMEOUT)


def judge(storage: Storage) -> Finding | None:
    """Return the finding, if Ceph is in use here. Pure."""
    if storage.failures < REPORT_AFTER:
        return ok(STORAGE, "works") if storage.answer else None
    if storage.answer not in HANGS:
        return Finding(Level.WARNING, STORAGE, f"cannot be checked: {storage.answer}", "ceph -s")
    return Finding(
        Level.CRITICAL,
        STORAGE,
        "hangs on this host",
        "See bob storage status. If other hosts are fine, check this host's storage network: MTU, "
        "firewall rules, the switch port.",
    )


class Client:
    """Probes Ceph through a long-lived child process.

    Spawning one per probe would cost more than all other probes together.
    """

    def __init__(self, config: Path = CONFIG / CEPH, argv: Sequence[str] = CHILD) -> None:
        self._config = config
        self._argv = argv
        self._child: subprocess.Popen[str] | None = None

    def ask(self) -> str:
        """Run a probe and return the child's response, or "" if VMs here do not use Ceph."""
        if not self._config.exists() or "mon_host" not in self._config.read_text():
            self.close()
            return ""
        if self._child is None:
            self._child = subprocess.Popen(
                (*self._argv, str(self._config), str(TIMEOUT_SECONDS)),
                text=True,
                bufsize=1,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.DEVNULL,
                start_new_session=True,
            )
        answer, requests, answers = "", self._child.stdin, self._child.stdout
        if requests and answers:
            with suppress(BrokenPipeError):  # the child may have reported an error and exited
                requests.write("\n")
            if select.select([answers], [], [], SILENT_SECONDS)[0]:
                answer = answers.readline().strip()
        if answer != OK:
            self.close()
        return answer or "the probe has crashed or hangs"

    def close(self) -> None:
        """Kill the child process."""
        if self._child is not None:
            programs.kill(self._child)
            programs.end(self._child, programs.DEATH_SECONDS)
            self._child = None
