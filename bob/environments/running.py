"""Runs a command on many VMs in parallel over SSH."""

from __future__ import annotations

import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import IO

from bob.clients.openssh import FAILED
from bob.errors import UsageError
from bob.vms import guest_ssh
from bob.vms.machines import Machine
from bob.waiting import Deadline

TIMED_OUT = 124
KEPT = 2**22  # bytes of output kept per stream and VM


@dataclass(frozen=True)
class Result:
    """A command's result on one VM. `code` is 255 if unreachable, and 124 on timeout."""

    name: str
    code: int
    stdout: str
    stderr: str


def run(
    vms: Sequence[Machine], command: str, key: Path | None, keypair: str, seconds: float
) -> Iterator[Result]:
    """Run a command on all VMs in parallel; yield the results in the order of `vms`."""
    with ExitStack() as stack:
        deadline, started = Deadline(seconds), []
        for vm in vms:
            out, err = (stack.enter_context(tempfile.TemporaryFile()) for _ in range(2))
            process = None
            try:
                where = *guest_ssh.options(vm, key, keypair), guest_ssh.destination(vm)
            except UsageError as error:
                err.write(f"{error}\n".encode())
            else:
                argv = "ssh", "-n", "-oBatchMode=yes", *where, "--", command
                process = stack.enter_context(subprocess.Popen(argv, stdout=out, stderr=err))
                stack.callback(process.kill)
            started.append((vm, process, out, err))
        for vm, process, out, err in started:
            try:
                code = process.wait(deadline.left()) if process else FAILED
            except subprocess.TimeoutExpired:
                code = TIMED_OUT
            yield Result(vm.name, code if code >= 0 else FAILED, _tail(out), _tail(err))


def _tail(file: IO[bytes]) -> str:
    skipped = file.seek(max(file.seek(0, 2) - KEPT, 0))
    note = f"[{skipped} bytes left out]\n" if skipped else ""
    return note + file.read(KEPT).decode(errors="replace")
