"""The mainboard of an emulated host: the process that the BMC powers on and off.

ipmi_sim starts this process at power-on, and the host has power for as long as it runs. The
mainboard boots the container, executes the BMC's commands, and provides two devices: /dev/watchdog
(a FIFO) and in-band IPMI (/run/bmc/ipmi.sock).

Run as `python -m bob.sandbox.mainboard HOST.json GUID`. There is one process per host, so keep the
imports small.
"""

from __future__ import annotations

import os
import signal
import socket
import sys
import threading
from collections.abc import Callable
from functools import partial
from pathlib import Path

from bob.sandbox import vmcodec
from bob.sandbox.bmclink import BmcLink
from bob.sandbox.container import REBOOT_EXIT_CODE, Container, Host
from bob.sandbox.watchdog import Watchdog

_APPLICATION, _SET_WATCHDOG = 0x06, 0x24


class Mainboard:
    """Controls a host's power state, serialising all changes with one lock."""

    def __init__(self, host: Host, link: BmcLink) -> None:
        self.container = Container(host)
        self.link = link
        self.off = threading.Event()  # set by the first power-off request; never cleared
        self._power = threading.RLock()

    def power_on(self) -> None:
        """Boot the host and handle its reboots; return once it is off."""
        with self._power:
            self.container.kill()  # a mainboard that died may have left its host behind
            self.container.start()
        while not self.off.is_set():
            process = self.container.process
            assert process is not None  # noqa: S101 (start() made it)
            code = process.wait()
            with self._power:
                if self.off.is_set() or self.container.process is not process:
                    continue  # the BMC powered it off or reset it
                if code != REBOOT_EXIT_CODE:
                    break
                self.reset()
        self.power_off()

    def power_off(self) -> None:
        """Kill the host and wait until all of its processes are gone."""
        self.off.set()
        with self._power:
            self._disarm()
            self.container.kill()

    def reset(self) -> None:
        """Kill the host and boot it again."""
        with self._power:
            if not self.off.is_set():
                self._disarm()
                self.container.kill()
                self.container.start()

    def obey(self) -> None:
        """Execute the BMC's commands. Power off if the BMC disconnects."""
        for command in self.link.commands():
            if command == vmcodec.POWER_OFF:
                break
            if command == vmcodec.RESET:
                self.reset()
            elif command == vmcodec.SHUTDOWN:
                self.container.ask_to_shut_down()
        self.power_off()

    def _disarm(self) -> None:
        """Stop the watchdog timer, so that it cannot fire during the next boot.

        Does not wait for the response, because this may run on the thread that reads responses.
        """
        self.link.send(_APPLICATION, _SET_WATCHDOG, vmcodec.set_watchdog(0, running=False))


def main() -> None:
    """Run the mainboard until its host is off."""
    host = Host.load(Path(sys.argv[1]))
    os.chdir(host.dir)
    run = Path("run")  # relative: the path of a Unix socket has at most 107 characters
    run.mkdir(exist_ok=True)
    (run / "watchdog").unlink(missing_ok=True)
    os.mkfifo(run / "watchdog", 0o600)
    connection = socket.create_connection(("127.0.0.1", host.serial_port), timeout=10)
    link = BmcLink(connection, bytes.fromhex("".join(sys.argv[2:])))  # older sandboxes pass no GUID
    board = Mainboard(host, link)
    signal.signal(signal.SIGTERM, lambda *_: _in_background(board.power_off))
    for work in (
        board.obey,
        Watchdog(run / "watchdog", link).run,
        partial(link.serve, run / "ipmi.sock"),
    ):
        _in_background(work)
    board.power_on()
    os._exit(0)  # without waiting for the threads that serve the devices


def _in_background(work: Callable[[], None]) -> None:
    threading.Thread(target=work, daemon=True).start()


if __name__ == "__main__":
    main()
