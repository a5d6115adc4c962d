"""Supervise a daemon's threads ("parts"): each must report progress, and if one exits, all stop.

The daemon's state goes to systemd as datagrams on its notification socket (sd_notify(3)); outside
systemd nothing is sent. systemd also holds the file descriptors that must stay open across a
restart.
"""

from __future__ import annotations

import os
import socket
import threading
import time
from collections.abc import Callable, Mapping, Sequence

from bob import logs

Beat = Callable[[float], None]
"""`beat(seconds)`: report progress, and promise another beat within `seconds`."""
Works = Mapping[str, Callable[[threading.Event, Beat], None]]
"""The main functions of a daemon's parts, by name."""

LOOK_SECONDS = 5.0  # polling interval; a part that exits wakes the main thread immediately
RETRY_SECONDS = 10.0
MICROSECONDS = 1_000_000
LOOK_PATIENCE = 120.0  # time allowed for one iteration of a `repeated` part
FIRST_KEPT = 3  # the first descriptor that systemd passes; see sd_listen_fds(3)


def repeated(
    name: str,
    look: Callable[[], object],
    seconds: float,
    expected: tuple[type[Exception], ...],
) -> Works:
    """Return a part that calls `look` every `seconds`, logging and surviving `expected` errors."""

    def run(stop: threading.Event, beat: Beat) -> None:
        fault = logs.Fault(name)
        while not stop.is_set():
            beat(LOOK_PATIENCE)
            try:
                look()
                fault.passed()
            except expected as error:
                fault.failed(error)
            beat(seconds + LOOK_PATIENCE)
            stop.wait(seconds)

    return {name: run}


def paced(name: str, step: Callable[[], float]) -> Works:
    """Return a part that loops over `step`, sleeping the seconds it returns and retrying errors."""

    def run(stop: threading.Event, beat: Beat) -> None:
        fault, seconds, failures = logs.Fault(name), 0.0, 0
        while not stop.wait(seconds):
            try:
                seconds, failures = step(), 0
                fault.passed()
            except Exception as error:
                failures += 1
                seconds = min(failures, RETRY_SECONDS)
                fault.failed(error)

    return {name: run}


class Part:
    """A thread that runs `work(stop, beat)` until `stop` is set, and sets `ended` on exit."""

    def __init__(
        self,
        name: str,
        work: Callable[[threading.Event, Beat], None],
        stop: threading.Event,
        ended: threading.Event,
    ) -> None:
        self.name = name
        self.error: BaseException | None = None
        self._work = work
        self._stop = stop
        self._ended = ended
        self._due = float("inf")
        self._thread = threading.Thread(target=self._run, name=name, daemon=True)

    def start(self) -> None:
        self._thread.start()

    def alive(self) -> bool:
        return self._thread.is_alive()

    def stuck(self) -> bool:
        """Return whether the thread's next heartbeat is overdue."""
        return time.monotonic() > self._due

    def join(self, seconds: float) -> bool:
        """Wait up to `seconds` for the thread to exit, and return whether it did."""
        self._thread.join(seconds)
        return not self._thread.is_alive()

    def _beat(self, seconds: float) -> None:
        self._due = time.monotonic() + seconds

    def _run(self) -> None:
        try:
            self._work(self._stop, self._beat)
        except BaseException as error:
            self.error = error
            logs.get().exception("part ended", part=self.name)
        finally:
            self._ended.set()


def watch(
    parts: Sequence[Part],
    stop: threading.Event,
    wake: threading.Event,
    sentence: Callable[[], str],
) -> Part | None:
    """Supervise the parts from the main thread and report to systemd, until the daemon stops.

    Returns the part that exited unexpectedly, or None if `stop` was set. Setting `wake` triggers an
    immediate check. `sentence` supplies the text for `systemctl status`.
    """
    look = LOOK_SECONDS
    if patience := watchdog_seconds():
        look = min(look, patience / 3)
    while not stop.is_set():
        if ended := next((part for part in parts if not part.alive()), None):
            return ended
        stuck = [part.name for part in parts if part.stuck()]
        if stuck:  # no ping, so systemd's watchdog (if enabled) kills the daemon
            logs.get().error("no progress", parts=stuck)
        else:
            tell_alive(sentence())
        wake.wait(look)
        wake.clear()
    return None


def tell_ready() -> None:
    """Notify systemd that startup is complete, which makes the unit active."""
    _send("READY=1")


def tell_stopping(reason: str) -> None:
    """Notify systemd that the daemon is shutting down."""
    _send(f"STOPPING=1\nSTATUS={reason}")


def tell_alive(sentence: str) -> None:
    """Ping systemd's watchdog and set the text that `systemctl status` shows."""
    _send(f"WATCHDOG=1\nSTATUS={sentence}")


def watchdog_seconds() -> float:
    """Return systemd's watchdog timeout for `tell_alive`, or 0 if the watchdog is disabled."""
    return int(os.environ.get("WATCHDOG_USEC", "0")) / MICROSECONDS


def keep_open(name: str, descriptor: int) -> None:
    """Keep a descriptor in systemd's store until `let_close`, or until the unit fully stops."""
    _send(f"FDSTORE=1\nFDNAME={name}", descriptor)


def let_close(name: str) -> None:
    """Remove a descriptor from systemd's file descriptor store."""
    _send(f"FDSTOREREMOVE=1\nFDNAME={name}")


def take_over(name: str) -> int | None:
    """Return the descriptor that the previous process stored, or None. Succeeds only once."""
    names = os.environ.get("LISTEN_FDNAMES", "").split(":")
    if os.environ.get("LISTEN_PID") != str(os.getpid()) or name not in names:
        return None
    del os.environ["LISTEN_PID"]
    descriptor = FIRST_KEPT + names.index(name)
    os.set_inheritable(descriptor, False)
    return descriptor


def _send(text: str, *descriptors: int) -> None:
    address = os.environ.get("NOTIFY_SOCKET", "")
    if not address:
        return
    if address.startswith("@"):  # an abstract socket
        address = "\0" + address[1:]
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC) as channel:
        channel.connect(address)
        socket.send_fds(channel, [text.encode()], descriptors)
