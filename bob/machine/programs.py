"""Running programs: each has a time limit, and whatever it has started ends with it."""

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

SECONDS = 1800.0  # for programs whose time depends on a disk or a mirror
DEATH_SECONDS = 0.2  # a killed program is gone by then, unless it hangs in the kernel


class NoProgram(Permanent):
    """It is not installed."""


@dataclass(frozen=True, slots=True)
class Ended:
    """How a program ended. `errors` is empty when both of its streams were read as one."""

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
    """Output of a program that reads `text`; it inherits the files `keep_open`.

    Raises `Permanent` with its error output and `cure` when it fails, unless `check` is false, and
    `DeadlinePassed`.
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
    """The same, whatever its exit code. Raises `NoProgram` and `DeadlinePassed`."""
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
    """Start a program in a process group of its own. Raises `NoProgram`."""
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
    """What a program says until its end; None if that did not come in time, and it was killed.

    One that hangs in the kernel, like on a mount whose server is gone, does not even die then: it
    is not waited for.
    """
    try:
        output, errors = child.communicate(text, timeout=seconds)
    except subprocess.TimeoutExpired:
        kill(child)
        with contextlib.suppress(subprocess.TimeoutExpired):
            child.wait(DEATH_SECONDS)
        return None
    except BaseException:  # such as Ctrl-C, which a process group of its own does not get
        kill(child)
        raise
    return Ended(child.returncode, output, errors or "")


def kill(child: subprocess.Popen[str]) -> None:
    """Kill a program with its group, unless it has ended: its number may belong to others then."""
    if child.poll() is None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(child.pid, signal.SIGKILL)


def own_module(module: str, home: Path = Path(__file__).parents[2]) -> tuple[str, ...]:
    """The argv that runs one of Bob's modules: on a node by its launcher, else from the sources."""
    launcher = home / "bob-agent"
    return (
        (str(launcher), "--part", module) if launcher.exists() else (sys.executable, "-m", module)
    )
