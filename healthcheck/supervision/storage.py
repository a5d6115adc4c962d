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
SILENT_SECONDS = 45.0  # the child's own timeouts, and its start on a busy host
OK, TIMEOUT, UNREACHABLE = "ok", "timeout", "unreachable"
HANGS = (TIMEOUT, UNREACHABLE)
REPORT_AFTER, FAULT_AFTER = 3, 6  # failed attempts in a row, each by a new client
WITNESS_SECONDS = 120.0  # longer than `FAULT_AFTER` attempts: a shared outage has no witness
CONNECTION = "the connection to Ceph"


@dataclass(frozen=True, slots=True)
class Storage:
    """`stalled`: requests have timed out since the last success. Without that, only new clients
    are known to fail, and the VMs may be fine."""

    answer: str = ""
    ok_since: float = float("inf")
    failures: int = 0
    stalled: bool = False

    @property
    def fault(self) -> str:
        """What to tell compute HA."""
        if self.failures < FAULT_AFTER or self.answer not in HANGS:
            return ""
        return STORAGE if self.stalled else CONNECTION

    def is_witness(self, now: float) -> bool:
        """See `HostFaults.storage_ok`."""
        return now - self.ok_since >= WITNESS_SECONDS


def advance(before: Storage, answer: str, now: float, *, saturated: bool) -> Storage:
    """Add an answer. Failures do not count while the CPUs are saturated. Pure."""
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
    """Keeps one child connected: a new one for each probe would cost more than all other probes."""

    def __init__(self, config: Path = CONFIG / CEPH, argv: Sequence[str] = CHILD) -> None:
        self._config = config
        self._argv = argv
        self._child: subprocess.Popen[str] | None = None

    def ask(self) -> str:
        """Return the child's answer; "" if the VMs of this host do not use Ceph."""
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
            with suppress(BrokenPipeError):  # it may have answered with an error already
                requests.write("\n")
            if select.select([answers], [], [], SILENT_SECONDS)[0]:
                answer = answers.readline().strip()
        if answer != OK:
            self.close()
        return answer or "the probe has crashed or hangs"

    def close(self) -> None:
        """End the child."""
        if self._child is not None:
            programs.kill(self._child)
            programs.end(self._child, programs.DEATH_SECONDS)
            self._child = None
