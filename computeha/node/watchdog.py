"""Feeds the watchdog that resets this host if it cannot kill its VMs or the daemon hangs or dies.

`armed` in a lease is a promise: once the host is silent, the servers rely on the reset. So it is
reported only while the watchdog runs, and the watchdog is stopped only after a server has
acknowledged a lease without it. Feeding depends only on the clock and the keeper's `feed_until`.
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
FIRST_SECONDS = 0.1  # poll interval at startup, until the keeper's first decision
AGAIN_SECONDS = 10.0  # between attempts to arm a missing watchdog
LEAVE_SECONDS = 4.0  # short enough for a restarted daemon to resume feeding in time
PATIENCE = 10.0
BMC = "ipmi"
SUPPORT = 0x80285700  # WDIOC_GETSUPPORT of linux/watchdog.h
SET_TIMEOUT = 0xC0045706  # WDIOC_SETTIMEOUT; returns the timeout actually set
INFO = struct.Struct("II32s")  # struct watchdog_info: options, firmware version, identity
MAGIC_CLOSE, ONLY_WARNS = 0x0100, 0x0400  # WDIOF_MAGICCLOSE, WDIOF_ALARMONLY
SOFTDOG = b"Software Watchdog"
BMC_DRIVER = b"IPMI"  # ipmi_watchdog reports no capabilities
INTEGER = struct.Struct("i")
FEED, GOODBYE = b"\0", b"V"  # magic close: after any other byte, closing leaves it running
SYS = Path("/sys")
KEPT_OPEN = "watchdog"
DRIVERS = "ipmi_watchdog, or softdog without a BMC"


class Timer(Protocol):
    """A watchdog. Any call may raise `BobError`, or take seconds if a BMC does not respond.

    `soft`, valid once armed: the watchdog runs inside the kernel that it monitors.
    """

    soft: bool

    def arm(self, ours: bool = False) -> None:
        """Start the timer. `ours`: we armed it earlier in this boot, so it may be running."""

    def feed(self) -> None:
        """Restart the countdown."""

    def disarm(self) -> None:
        """Stop the timer. If it cannot be stopped, feed it and raise."""


@dataclass(frozen=True, slots=True)
class Promise:
    """The watchdog, its timeout and the isolation policy that this boot's leases promised."""

    watchdog: str = ""
    seconds: float = 0.0
    isolation: Isolation = Isolation.FENCE


class Feeder:
    """Arms, feeds and disarms the watchdog in step with what the leases promise.

    `make` creates the timer for a promise. `wanted` is the configured promise, None for no
    watchdog. `kept` persists the promise made, and `feed_until` comes from the keeper.

    Leases report `armed`, `heard` receives the reported value once a server acknowledges it, and
    `tell` triggers an early renewal. These are shared between threads; the rest runs on one.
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
        except Damaged:  # a promise was made, most likely the configured one
            self._promised = wanted
        self._timer: Timer | None = None
        self._tried = float("-inf")
        self._taken_back, self._leaving = threading.Event(), threading.Event()
        self._fault = logs.Fault("watchdog")
        self.armed = False
        self.soft = False

    @property
    def promised(self) -> bool:
        """Whether the servers may be relying on a watchdog armed in this boot."""
        return self._promised is not None

    def heard(self, armed: bool) -> None:
        """Record that a server has acknowledged a lease with this `armed` value."""
        if not armed and not self.armed:
            self._taken_back.set()

    def leave(self) -> None:
        """Make `run` exit, disarming the watchdog if a server acknowledges that in time."""
        self._leaving.set()

    def run(self, _: threading.Event, beat: Beat) -> None:
        """Feed until `leave` is called, including while the other threads shut down."""
        while not self._leaving.is_set():
            beat(PATIENCE)
            self.step()
            self._leaving.wait(FIRST_SECONDS if self._hurries() else FEED_SECONDS)
        beat(PATIENCE)
        self._leave()

    def step(self) -> None:
        """Feed the watchdog, arm it, or disarm one that is no longer configured."""
        if self.armed:
            self._feed()
        elif self._promised is not None and self._promised != self._wanted:
            if self._taken_back.is_set():
                self._stop()
        elif self._wanted is not None and self._may_feed() and self._is_due():
            self._tried = self._now()
            self._arm(self._wanted)

    def _hurries(self) -> bool:
        """Return whether a previous process left the watchdog running and we have not fed it."""
        untried = self._tried == float("-inf")
        return untried and self._promised is not None and self._promised == self._wanted

    def _is_due(self) -> bool:
        """Return whether to try arming. A promised watchdog is running and cannot wait."""
        return self._promised is not None or self._now() - self._tried >= AGAIN_SECONDS

    def _may_feed(self) -> bool:
        return self._now() <= self._feed_until()

    def _arm(self, wanted: Promise) -> None:
        self._timer = self._timer or self._make(wanted)
        try:
            self._kept.save(wanted)  # before any lease reports it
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
        except BobError as error:  # a restarted BMC has lost its timer
            self._fault.failed(error)
            self.armed = False
            self._tell()

    def _leave(self) -> None:
        """Withdraw the promise, and disarm only once a server has acknowledged that."""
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
        """Disarm the watchdog, which the servers no longer rely on.

        If our VMs were not killed in time, it stays armed so that it resets the host.
        """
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
    """Create the timer for a promise, without arming it."""
    if promise.watchdog == BMC:
        return BmcTimer(promise.seconds)
    return DeviceTimer(Path(promise.watchdog), promise.seconds)


def unfit(does: int, name: bytes, *, endless: bool) -> str:
    """Return why a watchdog would not reset the host after the daemon dies, or ""."""
    if does & ONLY_WARNS:
        return "only warns"
    goes_on = does & MAGIC_CLOSE or name == BMC_DRIVER or endless
    return "" if goes_on else "stops when this daemon dies"


class DeviceTimer:
    """A kernel watchdog device, which only one process can open.

    Closing the device feeds it once more, which could keep the host alive longer than its leases
    promised. So systemd holds it open when this process dies, and passes it to the next one. See
    Documentation/watchdog/watchdog-api.rst in the kernel.
    """

    def __init__(self, path: Path, seconds: float) -> None:
        self._path = path
        self._seconds = seconds
        self._device: int | None = None
        self.soft = False

    def arm(self, ours: bool = False) -> None:
        """Open the device to start it. Raises `Permanent` if it cannot keep the promise."""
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
        """Stop the watchdog, first opening it if a previous process left it running."""
        if self._device is None:
            self._open()
        self._write(GOODBYE)
        if self._is_endless():  # that write fed it; keep it open for the next feed
            raise Permanent(
                f"{self._path} cannot be stopped: it has nowayout",
                cure="Load its driver without nowayout, and reboot the host.",
            )
        self._close()

    def _open(self) -> None:
        self._device = take_over(KEPT_OPEN)
        if self._device is not None:
            return
        try:  # non-blocking: an emulated watchdog's reader may not exist yet
            self._device = os.open(self._path, os.O_WRONLY | os.O_NONBLOCK | os.O_CLOEXEC)
        except OSError as error:
            raise self._failed(error) from None
        keep_open(KEPT_OPEN, self._device)

    def _check(self) -> None:
        """Set the timeout, and raise if the host would survive a dead or hung daemon."""
        if self._is_emulated():
            return  # it has no settings and is built to match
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
        """Return whether the device is a FIFO, as on an emulated host.

        A regular file does not count: it is left over from a write to a missing device.
        """
        return stat.S_ISFIFO(os.fstat(self._opened()).st_mode)

    def _is_endless(self) -> bool:
        """Return whether the driver has `nowayout` set, so the watchdog cannot be stopped."""
        if self._is_emulated():
            return False
        name = self._path.name if self._path.name[-1].isdigit() else f"{self._path.name}0"
        folder = f"class/watchdog/{name}"
        with suppress(OSError):
            # This driver claims /dev/watchdog even if another driver has watchdog0.
            if self._kind()[1] == BMC_DRIVER:
                folder = "module/ipmi_watchdog/parameters"
            return (SYS / folder / "nowayout").read_text().strip() in ("1", "Y")
        return False

    def _kind(self) -> tuple[int, bytes]:
        """Return the device's capability flags and name. Raises `OSError`."""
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
