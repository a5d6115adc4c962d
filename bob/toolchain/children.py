"""Child processes that never outlive us.

Each runs in its own process group, which is killed when the run is stopped, fails or takes too
long; if this process is killed outright, the kernel kills the child (`setpriv --pdeathsig`).
"""

from __future__ import annotations

import shutil
import threading
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from subprocess import Popen

from bob.errors import BobError
from bob.machine.programs import kill, start

KEPT_LINES = 15


class Stopped(BobError):
    """The run was stopped from outside: by Ctrl-C or because another tool failed."""


class ChildFailed(BobError):
    """A program could not be started, exited with an error, or timed out.

    After an error exit, `output` has its full output and the message only the last lines.
    """

    output = ""


class Children:
    """The running child processes of one `ensure` call. Thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._running: set[Popen[str]] = set()
        self._stopped = False

    def check(self) -> None:
        """Raise `Stopped` once `stop` was called; long loops call this."""
        if self._stopped:
            raise Stopped("interrupted")

    def stop(self) -> None:
        """Kill all children and refuse to start new ones."""
        with self._lock:
            self._stopped = True
            for child in self._running:
                kill(child)

    def run(
        self,
        arguments: Sequence[str | Path],
        *,
        seconds: float,
        cwd: Path | None = None,
        env: Mapping[str, str] | None = None,
        on_line: Callable[[str], None] = lambda _: None,
    ) -> str:
        """Run a program to completion and return its combined stdout and stderr.

        Raises `ChildFailed` with the last lines of the output.
        """
        child = self._start([str(word) for word in arguments], cwd, env)
        late = threading.Event()

        def expire() -> None:
            late.set()
            kill(child)

        timer = threading.Timer(seconds, expire)
        timer.daemon = True
        timer.start()
        try:
            output = _read(child, on_line)
            code = child.wait()
        finally:
            timer.cancel()
            with self._lock:
                self._running.discard(child)
                kill(child)
            child.wait()
        self.check()
        if late.is_set():
            raise ChildFailed(f"{arguments[0]} timed out after {seconds:.0f} s")
        if code:
            tail = "\n".join(deque(output.splitlines(), KEPT_LINES))
            failed = ChildFailed(f"{arguments[0]} failed with exit code {code}:\n{tail}")
            failed.output = output
            raise failed
        return output

    def _start(
        self, arguments: list[str], cwd: Path | None, env: Mapping[str, str] | None
    ) -> Popen[str]:
        if not shutil.which(arguments[0]):
            raise ChildFailed(f"command not found: {arguments[0]}")
        if guard := shutil.which("setpriv"):
            arguments = [guard, "--pdeathsig", "KILL", "--", *arguments]
        with self._lock:
            self.check()
            # Start one child at a time. Popen returns once the child has closed our descriptors, so
            # no exec fails with "text file busy" because another child has the binary open for
            # writing.
            child = start(arguments, cwd=cwd, env=env, one_stream=True)
            self._running.add(child)
        return child


def _read(child: Popen[str], on_line: Callable[[str], None]) -> str:
    if child.stdin is None or child.stdout is None:
        raise RuntimeError("a child without pipes")
    child.stdin.close()
    lines = []
    with child.stdout:
        for line in child.stdout:
            lines.append(line)
            on_line(line.rstrip("\n"))
    return "".join(lines)
