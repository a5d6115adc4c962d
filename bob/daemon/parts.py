"""The threads of a daemon: each has to show progress, and the end of one is the end of all.

systemd hears how they are (sd_notify(3)): one datagram to the socket it names, none outside of it.
It also keeps open what must not be closed while a daemon is started anew.
"""

from __future__ import annotations

import os
import socket
import threading
import time
from collections.abc import Callable, Mapping, Sequence

from bob import logs

Beat = Callable[[float], None]
"""`beat(seconds)`: progress was made, and more will be made within so many seconds."""
Works = Mapping[str, Callable[[threading.Event, Beat], None]]
"""What the parts of a daemon do, by their names."""

LOOK_SECONDS = 5.0  # between two looks at the parts; an end wakes us at once
RETRY_SECONDS = 10.0
MICROSECONDS = 1_000_000
LOOK_PATIENCE = 120.0  # for one look of a repeated part
FIRST_KEPT = 3  # the descriptor where those begin that systemd hands over, see sd_listen_fds(3)


def repeated(
    name: str,
    look: Callable[[], object],
    seconds: float,
    expected: tuple[type[Exception], ...],
) -> Works:
    """A part that looks every so many `seconds`, and goes on after `expected` errors."""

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
    """A part that sleeps for as many seconds as each step returns. No error ends it."""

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
    """A thread that runs `work(stop, beat)` until `stop` is set. `ended` is set when it is over."""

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
        """Begin."""
        self._thread.start()

    def alive(self) -> bool:
        """It has not ended."""
        return self._thread.is_alive()

    def stuck(self) -> bool:
        """It has not shown the progress that it promised."""
        return time.monotonic() > self._due

    def join(self, seconds: float) -> bool:
        """Wait for its end, so long at most. False when it goes on."""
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
    """The main thread: look after the parts, and tell systemd how the daemon is, until the end.

    Returns the part that ended unasked, None when the end was asked for.
    `wake` is set when there is something to look at, `sentence` is for `systemctl status`.
    """
    look = LOOK_SECONDS
    if patience := watchdog_seconds():
        look = min(look, patience / 3)
    while not stop.is_set():
        if ended := next((part for part in parts if not part.alive()), None):
            return ended
        stuck = [part.name for part in parts if part.stuck()]
        if stuck:  # systemd's watchdog, if it is set, ends us
            logs.get().error("no progress", parts=stuck)
        else:
            tell_alive(sentence())
        wake.wait(look)
        wake.clear()
    return None


def tell_ready() -> None:
    """The unit counts as active from now on."""
    _send("READY=1")


def tell_stopping(reason: str) -> None:
    """A stop is under way."""
    _send(f"STOPPING=1\nSTATUS={reason}")


def tell_alive(sentence: str) -> None:
    """Keeps systemd's watchdog quiet; the sentence is shown by `systemctl status`."""
    _send(f"WATCHDOG=1\nSTATUS={sentence}")


def watchdog_seconds() -> float:
    """How long systemd waits for `tell_alive` before it ends us; 0 when it does not wait."""
    return int(os.environ.get("WATCHDOG_USEC", "0")) / MICROSECONDS


def keep_open(name: str, descriptor: int) -> None:
    """Have systemd hold it, too, until `let_close`, or until the unit is stopped for good."""
    _send(f"FDSTORE=1\nFDNAME={name}", descriptor)


def let_close(name: str) -> None:
    """Nobody needs it after us."""
    _send(f"FDSTOREREMOVE=1\nFDNAME={name}")


def take_over(name: str) -> int | None:
    """What the process before us has kept open, once; None without any."""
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
