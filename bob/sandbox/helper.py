"""Processes that serve the hosts from outside: started in a cgroup of their own, found again."""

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
    """Start it and return at once; it outlives us."""
    # The process itself notes its number: it is found even if we die right here.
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
    """Its process id, unless it is gone or its number belongs to another one.

    Its command line tells: one of its arguments is `argument`.
    """
    try:
        number = int(pid_file.read_text())
        arguments = Path(f"/proc/{number}/cmdline").read_bytes().decode(errors="replace")
    except (OSError, ValueError):
        return None
    return number if argument in arguments.split("\0") else None


def python_environment() -> dict[str, str]:
    """Our environment, with which `python -m bob.…` finds this Bob from every folder."""
    import bob

    return os.environ | {"PYTHONPATH": str(Path(bob.__file__).parent.parent)}
