"""Runs subprocesses with a timeout that kills their whole process group."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from bob.errors import DeadlinePassed, Permanent

SECONDS = 1800.0  # default timeout, sized for programs that depend on a disk or a mirror
DEATH_SECONDS = 0.2  # enough for a killed process to exit, unless it is stuck in the kernel


class NoProgram(Permanent):
    """The program is not installed."""


@dataclass(frozen=True, slots=True)
class Ended:
    """A program's exit code and output. `errors` is empty if stderr was merged into stdout."""

    code: int
    output: str
    errors: str


def run(
    *argv: str,
    text: str = "",
    check: bool = True,
    seconds: float = SECONDS,
    cwd: Path | None = None,
    keep_open: Collection[int] = (),
    cure: str = "",
) -> str:
    """Run a program with `text` as its stdin and return its stdout.

    The program inherits the descriptors in `keep_open`. With `check`, a non-zero exit raises
    `Permanent` with the error output and `cure`. Raises `DeadlinePassed` on timeout.
    """
    ended = attempt(*argv, text=text, seconds=seconds, cwd=cwd, keep_open=keep_open)
    if check and ended.code:
        said = (ended.errors or ended.output).strip()
        raise Permanent(f"`{' '.join(argv)}` exited with status {ended.code}: {said}", cure=cure)
    return ended.output


def attempt(
    *argv: str,
    text: str = "",
    seconds: float = SECONDS,
    cwd: Path | None = None,
    keep_open: Collection[int] = (),
    one_stream: bool = False,
) -> Ended:
    """Run a program without checking its exit code. Raises `NoProgram` or `DeadlinePassed`."""
    child = start(argv, cwd=cwd, keep_open=keep_open, one_stream=one_stream)
    ended = end(child, seconds, text)
    if ended is None:
        raise DeadlinePassed(f"`{' '.join(argv)}` timed out after {seconds:.0f} s")
    return ended


def start(
    argv: Sequence[str],
    *,
    cwd: Path | None = None,
    env: Mapping[str, str] | None = None,
    keep_open: Collection[int] = (),
    one_stream: bool = False,
) -> subprocess.Popen[str]:
    """Start a program in its own process group. Raises `NoProgram`."""
    try:
        return subprocess.Popen(
            argv,
            cwd=cwd,
            env=env,
            pass_fds=keep_open,
            start_new_session=True,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT if one_stream else subprocess.PIPE,
            encoding="utf-8",
            errors="replace",
        )
    except FileNotFoundError:
        if cwd is not None and not cwd.is_dir():
            raise
        raise NoProgram(
            f"command not found: {argv[0]}", cure="Install it, or put it on PATH."
        ) from None


def end(child: subprocess.Popen[str], seconds: float, text: str = "") -> Ended | None:
    """Wait for a program and return its result. On timeout, kill it and return None.

    A process stuck in the kernel, for example on a dead network mount, survives the kill and is
    abandoned.
    """
    try:
        output, errors = child.communicate(text, timeout=seconds)
    except subprocess.TimeoutExpired:
        kill(child)
        with contextlib.suppress(subprocess.TimeoutExpired):
            child.wait(DEATH_SECONDS)
        return None
    except BaseException:  # such as Ctrl-C, which does not reach the child's process group
        kill(child)
        raise
    return Ended(child.returncode, output, errors or "")


def kill(child: subprocess.Popen[str]) -> None:
    """Kill a program's process group, unless it has exited and its PID may have been reused."""
    if child.poll() is None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(child.pid, signal.SIGKILL)


def own_module(module: str, home: Path = Path(__file__).parents[2]) -> tuple[str, ...]:
    """Return the argv to run a Bob module: via the launcher on a node, otherwise from source."""
    launcher = home / "bob-agent"
    return (
        (str(launcher), "--part", module) if launcher.exists() else (sys.executable, "-m", module)
    )
