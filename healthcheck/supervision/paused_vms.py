"""Resumes VMs that QEMU has paused after an I/O error, and resets those whose watchdog has fired.

The QEMU process stays the same, so this cannot race with fencing. The reason for a pause is read
from libvirt's status files in /run, without calling libvirt.
"""

from __future__ import annotations

import re
import time
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from bob import logs
from bob.daemon.vm_pauses import IO_ERROR, KEPT, WATCHDOG, Pause
from bob.errors import BobError
from bob.machine.programs import run
from healthcheck.findings import Finding, Level

RUNNING = Path("/run/libvirt/qemu")
PAUSED = re.compile(rf"<domstatus state='paused' reason='({IO_ERROR}|{WATCHDOG})'")
UUID = re.compile(r"<uuid>([0-9a-f-]{36})</uuid>")
VERBS = {IO_ERROR: ("resume",), WATCHDOG: ("reset", "resume")}
VIRSH_SECONDS = 20.0
REPORT_SECONDS = 600.0


def virsh(verb: str, vm: str) -> None:
    """Run a virsh command on a VM. Raises `BobError`."""
    run("virsh", "--connect=qemu:///system", verb, vm, seconds=VIRSH_SECONDS)


class PausedVms:
    """Resumes paused VMs and reports them.

    `record` stores a finished pause, or raises `BobError`. Call `step` from one thread only; any
    thread may read `findings`.
    """

    def __init__(
        self,
        now: Callable[[], float],
        record: Callable[[Pause], None],
        running: Path = RUNNING,
        act: Callable[[str, str], None] = virsh,
    ) -> None:
        self._now = now
        self._record = record
        self._running = running
        self._act = act
        self._files: dict[Path, tuple[int, str, str]] = {}
        self._resets: dict[str, float] = {}
        self._open: dict[str, Pause] = {}
        self._ended = deque[Pause](maxlen=KEPT)
        self.findings: tuple[Finding, ...] = ()

    def step(self) -> None:
        """Try to resume each paused VM. If its storage still fails, it pauses again at once."""
        paused, now = self._look(), self._now()
        self._resets = {vm: at for vm, at in self._resets.items() if now - at < REPORT_SECONDS}
        self.findings = tuple(judge(paused, self._resets))
        self._open, ended = follow(self._open, paused, time.time())
        self._ended.extend(ended)
        for vm, reason in paused.items():
            try:
                for verb in VERBS[reason]:
                    self._act(verb, vm)
            except BobError as error:
                logs.get().warning("VM not resumed", vm=vm, reason=reason, error=str(error))
                continue
            logs.get().warning("VM resumed", vm=vm, reason=reason)
            self._open[vm] = replace(self._open[vm], back=time.time())
            if reason == WATCHDOG:
                self._resets[vm] = now
        with suppress(BobError):  # the next step tries again
            while self._ended:
                self._record(self._ended[0])
                self._ended.popleft()

    def _look(self) -> dict[str, str]:
        """Return the reason of each paused VM by its id."""
        files = {}
        for file in self._running.glob("*.xml"):
            with suppress(OSError):  # the VM has just stopped
                changed, known = file.stat().st_mtime_ns, self._files.get(file, (0, "", ""))
                files[file] = known if known[0] == changed else (changed, *parse(file.read_text()))
        self._files = files
        return {vm: reason for _, vm, reason in files.values() if vm}


def parse(status: str) -> tuple[str, str]:
    """Return the id and reason of a VM paused by an I/O error or watchdog, else ("", "")."""
    paused, vm = PAUSED.search(status.partition("<domain ")[0]), UUID.search(status)
    return (vm[1], paused[1]) if paused and vm else ("", "")


def follow(
    known: Mapping[str, Pause], paused: Mapping[str, str], at: float
) -> tuple[dict[str, Pause], list[Pause]]:
    """Return the ongoing pauses, and those that Bob's last resume ended. Pure."""
    lasting = {vm: known.get(vm) or Pause(vm, reason, at, 0.0) for vm, reason in paused.items()}
    return lasting, [each for vm, each in known.items() if vm not in paused and each.back]


def judge(paused: dict[str, str], resets: dict[str, float]) -> Iterator[Finding]:
    """Yield a finding for each VM that is paused or was recently reset. Pure."""
    for vm in sorted({*paused, *resets}):
        if paused.get(vm) == IO_ERROR:
            yield Finding(
                Level.CRITICAL,
                f"VM {vm}",
                "is paused by an I/O error",
                "Free space on its storage. Bob resumes it then.",
                code=IO_ERROR,
            )
        else:
            yield Finding(
                Level.WARNING,
                f"VM {vm}",
                "its guest has hung or panicked, so Bob resets it",
                f"See its kernel's last messages: bob vm console {vm}",
                code=WATCHDOG,
            )
