"""Starts and finds helper processes, which serve the hosts from outside in their own cgroups."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from bob.sandbox.container import in_cgroups


def start(
    command: Sequence[str],
    *,
    cgroup: Path,
    pid_file: Path,
    log: Path,
    environment: Mapping[str, str],
) -> None:
    """Start a detached helper process and return immediately."""
    # The child writes its own PID file, so it can be found even if we crash here.
    note = ["/bin/sh", "-c", 'echo $$ > "$1"; shift; exec "$@"', "note", str(pid_file)]
    with log.open("ab") as output:
        subprocess.Popen(
            [*in_cgroups([cgroup]), *note, *command],
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
            env=dict(environment),
        )


def pid(pid_file: Path, argument: str) -> int | None:
    """Return a helper's PID, or None if it has exited.

    To guard against PID reuse, the process must have `argument` on its command line.
    """
    try:
        number = int(pid_file.read_text())
        arguments = Path(f"/proc/{number}/cmdline").read_bytes().decode(errors="replace")
    except (OSError, ValueError):
        return None
    return number if argument in arguments.split("\0") else None


def python_environment() -> dict[str, str]:
    """Return an environment in which `python -m bob.…` finds this Bob from any directory."""
    import bob

    return os.environ | {"PYTHONPATH": str(Path(bob.__file__).parent.parent)}
