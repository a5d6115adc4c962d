"""/dev/watchdog of an emulated host: a FIFO whose reader drives the BMC's watchdog timer.

Follows Linux's watchdog API (Documentation/watchdog/watchdog-api.rst): opening arms, each write
feeds, closing disarms after the magic character V and feeds without it. A FIFO answers ioctls with
ENOTTY.
"""

from __future__ import annotations

import os
import time
from pathlib import Path

from bob.sandbox import vmcodec
from bob.sandbox.bmclink import BmcLink

TIMEOUT_SECONDS = 10.0
LOOK_SECONDS = 0.1
_CHUNK = 4096
_APPLICATION, _RESET_WATCHDOG, _SET_WATCHDOG = 0x06, 0x22, 0x24


class Watchdog:
    """Translates opens, writes and closes of a FIFO into BMC watchdog commands."""

    def __init__(self, fifo: Path, link: BmcLink, timeout: float = TIMEOUT_SECONDS) -> None:
        self.fifo = fifo
        self.link = link
        self.timeout = timeout

    def run(self) -> None:
        """Serve one writer after another; never returns."""
        # Keep the read end open, so that data from a short-lived writer is not lost.
        reader = os.open(self.fifo, os.O_RDONLY | os.O_NONBLOCK)
        while True:
            try:
                written = os.read(reader, _CHUNK)
            except BlockingIOError:  # a writer has it open but has not written yet
                self._serve_one(reader, b"")
                continue
            if written:
                self._serve_one(reader, written)
            else:
                time.sleep(LOOK_SECONDS)  # poll(2) does not signal when a writer merely opens it

    def _serve_one(self, reader: int, written: bytes) -> None:
        self._set(running=True)
        self._feed()
        os.set_blocking(reader, True)
        while more := os.read(reader, _CHUNK):
            written = more
            self._feed()
        os.set_blocking(reader, False)
        if written.endswith(b"V"):
            self._set(running=False)
        else:
            self._feed()

    def _set(self, *, running: bool) -> None:
        seconds = self.timeout if running else 0
        self.link.ask(_APPLICATION, _SET_WATCHDOG, vmcodec.set_watchdog(seconds, running=running))

    def _feed(self) -> None:
        self.link.ask(_APPLICATION, _RESET_WATCHDOG)
