"""Runs rbd and restic so that the caller can interrupt them, and streams between them."""

from __future__ import annotations

import fcntl
import os
import select
import signal
import subprocess
import tempfile
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from typing import IO

from bob.errors import BobError, Permanent
from bob.machine import programs
from bob.waiting import SYSTEM_CLOCK, Clock, Deadline

CHUNK = 2**20
STALL_SECONDS = 1200.0  # newer restic retries a request for 15 minutes
TICK_SECONDS, GRACE_SECONDS = 0.5, 3.0
Progress = Callable[[int], None]


@dataclass(frozen=True)
class Command:
    """A command line. `explain` converts its stderr into an exception."""

    argv: Sequence[str]
    explain: Callable[[str], BobError] = Permanent
    environment: Mapping[str, str] | None = field(default=None, repr=False)


@dataclass(frozen=True)
class _Child:
    command: Command
    process: subprocess.Popen[bytes]
    errors: IO[bytes]

    def failure(self, otherwise: str) -> BobError:
        self.errors.seek(max(0, self.errors.seek(0, os.SEEK_END) - 8192))
        return self.command.explain(self.errors.read().decode(errors="replace") or otherwise)


@dataclass(frozen=True)
class Runner:
    """Runs commands, each preceded by `prefix`. The clock's sleep may raise to interrupt them."""

    clock: Clock = SYSTEM_CLOCK
    prefix: Sequence[str] = ()
    stall: float = STALL_SECONDS

    def run(
        self,
        command: Command,
        seconds: float,
        *,
        source: IO[bytes] | None = None,
        sink: IO[bytes] | None = None,
    ) -> bytes:
        """Run a command and return its stdout, unless redirected to `sink`."""
        with tempfile.TemporaryFile() as output:
            with self._started(command, source or subprocess.DEVNULL, sink or output) as child:
                self._finish(child, seconds)
            output.seek(0)
            return output.read()

    def read(
        self, source: Command, consume: Callable[[memoryview], None], progress: Progress
    ) -> int:
        """Stream a command's stdout to `consume`, reusing one buffer; return the byte count."""
        with self._started(source, subprocess.DEVNULL, subprocess.PIPE) as child:
            inlet, total, buffer = _widened(child.process.stdout), 0, memoryview(bytearray(CHUNK))
            while True:
                self._ready(child, inlet, select.POLLIN, self.stall)
                if not (size := os.readv(inlet.fileno(), [buffer])):
                    self._finish(child, self.stall)
                    return total
                consume(buffer[:size])
                progress(total := total + size)

    def pipe(
        self, source: Command, sink: Command, progress: Progress, *, empty: int = 0
    ) -> tuple[int, bytes]:
        """Pipe `source` into `sink`; return the byte count and the stdout of `sink`.

        `sink` sees EOF only after `source` has succeeded. A stream of at most `empty` bytes counts
        as 0 bytes, and `sink` is not started.
        """
        with ExitStack() as stack:
            first = stack.enter_context(self._started(source, subprocess.DEVNULL, subprocess.PIPE))
            inlet, head = _widened(first.process.stdout), b""
            while len(head) <= empty:
                self._ready(first, inlet, select.POLLIN, self.stall)
                if not (more := os.read(inlet.fileno(), empty + 1 - len(head))):
                    self._finish(first, self.stall)
                    return 0, b""
                head += more
            output = stack.enter_context(tempfile.TemporaryFile())
            second = stack.enter_context(self._started(sink, subprocess.PIPE, output))
            outlet = _widened(second.process.stdin)
            try:
                total = moved = outlet.write(head)
                while moved:
                    self._ready(first, inlet, select.POLLIN, self.stall)
                    self._ready(second, outlet, select.POLLOUT, self.stall)
                    moved = os.splice(inlet.fileno(), outlet.fileno(), CHUNK)
                    progress(total := total + moved)
            except BrokenPipeError:
                self._finish(second, self.stall)
                # The sink exited successfully, as `rbd import-diff` does at the end marker. No
                # input may remain.
                if os.read(inlet.fileno(), 1):
                    raise second.failure("it has not read all its input") from None
            self._finish(first, self.stall)
            outlet.close()
            self._finish(second, self.stall)
            output.seek(0)
            return total, output.read()

    @contextmanager
    def _started(
        self, command: Command, source: int | IO[bytes], sink: int | IO[bytes]
    ) -> Iterator[_Child]:
        self.clock.sleep(0)
        with tempfile.TemporaryFile() as errors:
            try:
                process = subprocess.Popen(
                    [*self.prefix, *command.argv],
                    stdin=source,
                    stdout=sink,
                    stderr=errors,
                    env=command.environment,
                    bufsize=0,
                    start_new_session=True,
                )
            except FileNotFoundError as error:
                name = error.filename
                raise programs.NoProgram(f"{name} is not installed", cure="Install it.") from None
            try:
                yield _Child(command, process, errors)
            finally:
                # restic removes its lock on SIGINT. On a dead NFS server, not even SIGKILL works.
                for number in (signal.SIGINT, signal.SIGKILL):
                    process.send_signal(number)
                    with suppress(subprocess.TimeoutExpired):
                        process.wait(GRACE_SECONDS)
                for stream in filter(None, (process.stdin, process.stdout)):
                    stream.close()

    def _finish(self, child: _Child, seconds: float) -> None:
        def exited() -> bool:
            with suppress(subprocess.TimeoutExpired):
                child.process.wait(TICK_SECONDS)
            return child.process.returncode is not None

        self._until(child, exited, seconds)
        if code := child.process.returncode:
            raise child.failure(f"it exited with status {code}")

    def _ready(self, child: _Child, stream: IO[bytes], event: int, seconds: float) -> None:
        poll = select.poll()
        poll.register(stream, event)
        self._until(child, lambda: poll.poll(TICK_SECONDS * 1000), seconds)

    def _until(self, child: _Child, done: Callable[[], object], seconds: float) -> None:
        """Repeat `done`, which blocks for one tick, until it is true."""
        limit = Deadline(seconds, self.clock)
        while not done():
            self.clock.sleep(0)
            if limit.passed():
                raise child.command.explain(f"timed out after {seconds:.0f} s")


class Throttle:
    """A rate limiter shared by streams. Tracks the time up to which bandwidth is reserved."""

    def __init__(self) -> None:
        self._lock, self._due = threading.Lock(), float("-inf")

    def use(self, now: float, seconds: float) -> float:
        """Reserve `seconds` of bandwidth; return how long the caller must wait."""
        with self._lock:
            self._due = max(self._due, now - TICK_SECONDS) + seconds
            return self._due - now


def paced(
    clock: Clock, report: Progress, rate: float = 0.0, throttle: Throttle | None = None
) -> Progress:
    """Return a progress callback that limits the streams of `throttle` to `rate` bytes/s.

    The callback sleeps on `clock`, which may raise to interrupt the stream.
    """
    tick, quiet, before = Deadline(TICK_SECONDS, clock), Deadline(5.0, clock), 0
    shared = throttle or Throttle()
    shared.use(clock.now() + TICK_SECONDS, 0.0)

    def progress(total: int) -> None:
        nonlocal before
        ahead = shared.use(clock.now(), (total - before) / rate) if rate else 0.0
        before = total
        if ahead > 0.05 or tick.passed():
            clock.sleep(max(ahead, 0.0))
            tick.renew()
        if quiet.passed():
            report(total)
            quiet.renew()

    return progress


def _widened(pipe: IO[bytes] | None) -> IO[bytes]:
    assert pipe is not None  # noqa: S101 - it was started with one
    with suppress(OSError):
        fcntl.fcntl(pipe, fcntl.F_SETPIPE_SZ, CHUNK)
    return pipe
