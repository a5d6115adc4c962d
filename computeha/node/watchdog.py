"""Feeds the watchdog that resets this host when it cannot kill its VMs, or when nothing runs.

What a lease says of it is a promise: servers count on the reset once the host is silent. So it is
said only while the watchdog runs, and the watchdog is stopped only after a server has heard that it
will be. The feeder itself looks at nothing but the clock and the keeper's word.
"""

from __future__ import annotations

import errno
import fcntl
import os
import stat
import struct
import threading
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from bob import logs
from bob.daemon.parts import Beat, keep_open, let_close, take_over
from bob.errors import BobError, Permanent, Temporary
from bob.waiting import Deadline
from computeha.model import Isolation
from computeha.node.ipmi import BmcTimer
from computeha.node.kept import Damaged, Kept

FEED_SECONDS = 1.0
FIRST_SECONDS = 0.1  # the keeper has decided nothing yet when we start
AGAIN_SECONDS = 10.0  # between two attempts to find a watchdog that is not there
LEAVE_SECONDS = 4.0  # a restarted daemon can still go on feeding in time
PATIENCE = 10.0
BMC = "ipmi"
SUPPORT = 0x80285700  # WDIOC_GETSUPPORT of linux/watchdog.h
SET_TIMEOUT = 0xC0045706  # WDIOC_SETTIMEOUT; it gives what the device made of it
INFO = struct.Struct("II32s")  # what it can do, the version of its firmware, its name
MAGIC_CLOSE, ONLY_WARNS = 0x0100, 0x0400  # WDIOF_MAGICCLOSE, WDIOF_ALARMONLY
SOFTDOG = b"Software Watchdog"
BMC_DRIVER = b"IPMI"  # ipmi_watchdog says nothing of what it can do
INTEGER = struct.Struct("i")
FEED, GOODBYE = b"\0", b"V"  # closed after any other byte, it goes on running
SYS = Path("/sys")
KEPT_OPEN = "watchdog"
DRIVERS = "ipmi_watchdog, or softdog without a BMC"


class Timer(Protocol):
    """A watchdog. Every call may raise `BobError`, and takes seconds when a BMC does not answer.

    `soft`, once it is armed: a part of the kernel that it is to watch.
    """

    soft: bool

    def arm(self, ours: bool = False) -> None:
        """Start it. `ours`: we have done so in this boot, and it may run."""

    def feed(self) -> None:
        """Let it count from the start again."""

    def disarm(self) -> None:
        """Stop it. One that cannot be stopped is fed, and raises."""


@dataclass(frozen=True, slots=True)
class Promise:
    """What leases of this boot have said: which watchdog runs, and what the host does alone."""

    watchdog: str = ""
    seconds: float = 0.0
    isolation: Isolation = Isolation.FENCE


class Feeder:
    """`make` gives the timer of a promise; `wanted` is what is configured, None for no watchdog.

    `kept` remembers what was promised; `feed_until` is the keeper's. `armed` is for leases, `heard`
    is called with what a lease said of it once a server has answered, and `tell` has one written
    soon. All but these belongs to one thread.
    """

    def __init__(
        self,
        make: Callable[[Promise], Timer],
        wanted: Promise | None,
        kept: Kept[Promise],
        feed_until: Callable[[], float],
        now: Callable[[], float],
        tell: Callable[[], None],
    ) -> None:
        self._make = make
        self._wanted = wanted
        self._kept = kept
        self._feed_until = feed_until
        self._now = now
        self._tell = tell
        try:
            self._promised = kept.load()
        except Damaged:  # something was promised, most likely the same
            self._promised = wanted
        self._timer: Timer | None = None
        self._tried = float("-inf")
        self._taken_back, self._leaving = threading.Event(), threading.Event()
        self._fault = logs.Fault("watchdog")
        self.armed = False
        self.soft = False

    @property
    def promised(self) -> bool:
        """Servers may count on a watchdog of this boot."""
        return self._promised is not None

    def heard(self, armed: bool) -> None:
        """A server has answered a lease that said this."""
        if not armed and not self.armed:
            self._taken_back.set()

    def leave(self) -> None:
        """Stop the watchdog if a server hears of it in time; `run` ends then."""
        self._leaving.set()

    def run(self, _: threading.Event, beat: Beat) -> None:
        """Feed until `leave` is called: while others stop, it is fed."""
        while not self._leaving.is_set():
            beat(PATIENCE)
            self.step()
            self._leaving.wait(FIRST_SECONDS if self._hurries() else FEED_SECONDS)
        beat(PATIENCE)
        self._leave()

    def step(self) -> None:
        """Feed, or find the watchdog."""
        if self.armed:
            self._feed()
        elif self._promised is not None and self._promised != self._wanted:
            if self._taken_back.is_set():
                self._stop()
        elif self._wanted is not None and self._may_feed() and self._is_due():
            self._tried = self._now()
            self._arm(self._wanted)

    def _hurries(self) -> bool:
        """What an earlier process has armed runs on, and was not fed since."""
        untried = self._tried == float("-inf")
        return untried and self._promised is not None and self._promised == self._wanted

    def _is_due(self) -> bool:
        """One that is promised runs, and has to be fed soon."""
        return self._promised is not None or self._now() - self._tried >= AGAIN_SECONDS

    def _may_feed(self) -> bool:
        return self._now() <= self._feed_until()

    def _arm(self, wanted: Promise) -> None:
        self._timer = self._timer or self._make(wanted)
        try:
            self._kept.save(wanted)  # before any lease says so
            self._timer.arm(ours=self._promised is not None)
        except BobError as error:
            lost = "if this host hangs, its VMs stay down until its BMC reports power off"
            self._fault.failed(BobError(f"{error}: {lost}", cure=error.cure))
            if self._promised is None:
                self._kept.clear()
            return
        self._fault.passed()
        self._promised = wanted
        self._taken_back.clear()
        self.armed, self.soft = True, self._timer.soft
        self._tell()

    def _feed(self) -> None:
        if self._timer is None or not self._may_feed():
            return
        try:
            self._timer.feed()
        except BobError as error:  # a BMC that was started anew has forgotten it
            self._fault.failed(error)
            self.armed = False
            self._tell()

    def _leave(self) -> None:
        """The last thing that is done."""
        if self._promised is None:
            return
        self._taken_back.clear()
        was_armed, self.armed = self.armed, False
        self._tell()
        deadline = Deadline(LEAVE_SECONDS)
        while not self._taken_back.wait(min(FEED_SECONDS, deadline.left())):
            if deadline.passed():
                logs.get().warning("watchdog left running", because="no server has responded")
                return
            if was_armed:
                self._feed()
        self._stop()

    def _stop(self) -> None:
        """Servers know that it will not run. Without our VMs dead in time it has to reset us."""
        if self._promised is None or not self._may_feed():
            return
        self._timer = self._timer or self._make(self._promised)
        try:
            self._timer.disarm()
        except BobError as error:
            self._fault.failed(error)
            return
        self._kept.clear()
        self._timer = self._promised = None


def timer(promise: Promise) -> Timer:
    """The watchdog that a promise is about; nothing is done with it yet."""
    if promise.watchdog == BMC:
        return BmcTimer(promise.seconds)
    return DeviceTimer(Path(promise.watchdog), promise.seconds)


def unfit(does: int, name: bytes, *, endless: bool) -> str:
    """Why a watchdog would not reset a host whose daemon is dead, "" when it would."""
    if does & ONLY_WARNS:
        return "only warns"
    goes_on = does & MAGIC_CLOSE or name == BMC_DRIVER or endless
    return "" if goes_on else "stops when this daemon dies"


class DeviceTimer:
    """See Documentation/watchdog/watchdog-api.rst of the kernel. Only one process can open it.

    Closing it feeds it once more, and then the host might outlive what its leases have promised. So
    systemd keeps it open when this process dies, and gives it to the next one.
    """

    def __init__(self, path: Path, seconds: float) -> None:
        self._path = path
        self._seconds = seconds
        self._device: int | None = None
        self.soft = False

    def arm(self, ours: bool = False) -> None:
        """Open it, which starts it. Raises `Permanent` when it does not do what is promised."""
        self._close()
        self._open()
        try:
            self._check()
        except BobError:
            with suppress(BobError):
                self._write(GOODBYE)
            self._close()
            raise
        self.feed()
        if self._is_endless():
            logs.get().warning(
                "watchdog cannot be stopped",
                because=f"{self._path} has nowayout",
                so="the host is reset when this daemon is stopped for good",
            )

    def feed(self) -> None:
        self._write(FEED)

    def disarm(self) -> None:
        """See `Timer`; one that an earlier process has left running is opened for that."""
        if self._device is None:
            self._open()
        self._write(GOODBYE)
        if self._is_endless():  # this was a feed, and it stays open for the next one
            raise Permanent(
                f"{self._path} cannot be stopped: it has nowayout",
                cure="Load its driver without nowayout, and reboot the host.",
            )
        self._close()

    def _open(self) -> None:
        self._device = take_over(KEPT_OPEN)
        if self._device is not None:
            return
        try:  # without waiting: the reader of an emulated one may not be there yet
            self._device = os.open(self._path, os.O_WRONLY | os.O_NONBLOCK | os.O_CLOEXEC)
        except OSError as error:
            raise self._failed(error) from None
        keep_open(KEPT_OPEN, self._device)

    def _check(self) -> None:
        """Set its time, and raise when the host would outlive a daemon that is dead or hangs."""
        if self._is_emulated():
            return  # it has no settings, and is made to fit
        try:
            does, name = self._kind()
            answer = fcntl.ioctl(self._opened(), SET_TIMEOUT, INTEGER.pack(int(self._seconds)))
        except OSError as error:
            raise self._failed(error) from None
        self.soft = name == SOFTDOG
        if fault := unfit(does, name, endless=self._is_endless()):
            raise Permanent(f"{self._path} {fault}", cure=f"Load another driver: {DRIVERS}.")
        if (least := INTEGER.unpack(answer)[0]) > self._seconds:
            raise Permanent(
                f"{self._path} has a minimum timeout of {least} s, but {self._seconds:g} s are "
                "configured",
                cure=f"Set compute_ha.times.watchdog to {least} in the inventory.",
            )

    def _is_emulated(self) -> bool:
        """A plain file is what is left of writing to a device that was not there."""
        return stat.S_ISFIFO(os.fstat(self._opened()).st_mode)

    def _is_endless(self) -> bool:
        """Its driver never stops it, whatever we say."""
        if self._is_emulated():
            return False
        name = self._path.name if self._path.name[-1].isdigit() else f"{self._path.name}0"
        folder = f"class/watchdog/{name}"
        with suppress(OSError):
            # This driver takes /dev/watchdog, also when another watchdog is the first one there.
            if self._kind()[1] == BMC_DRIVER:
                folder = "module/ipmi_watchdog/parameters"
            return (SYS / folder / "nowayout").read_text().strip() in ("1", "Y")
        return False

    def _kind(self) -> tuple[int, bytes]:
        """What it can do, and its name. Raises `OSError`."""
        does, _, name = INFO.unpack(fcntl.ioctl(self._opened(), SUPPORT, bytes(INFO.size)))
        return does, name.rstrip(b"\0")

    def _write(self, content: bytes) -> None:
        try:
            os.write(self._opened(), content)
        except OSError as error:
            raise self._failed(error) from None

    def _opened(self) -> int:
        if self._device is None:
            raise Temporary(f"{self._path} is not open")
        return self._device

    def _close(self) -> None:
        if self._device is not None:
            let_close(KEPT_OPEN)
            os.close(self._device)
            self._device = None

    def _failed(self, error: OSError) -> BobError:
        cures = {
            errno.ENOENT: f"Load its driver: {DRIVERS}.",
            errno.EBUSY: "Another process has it open: systemd's RuntimeWatchdogSec, or sbd.",
            errno.ENOTTY: f"It is not a watchdog device. If it is a plain file, remove it; load "
            f"{DRIVERS}.",
            errno.EOPNOTSUPP: f"Its timeout cannot be set. Load another driver: {DRIVERS}.",
        }
        cure = cures.get(error.errno or 0, "")
        return Temporary(f"{self._path}: {error.strerror}", cure=cure)
