"""A watchdog that is a file: each of its bytes counts, the last one most."""

from __future__ import annotations

import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from bob.errors import BobError, Permanent, Temporary
from computeha.model import Isolation
from computeha.node import watchdog
from computeha.node.ipmi import BmcTimer
from computeha.node.watchdog import DeviceTimer, Promise, timer


class Mainboard:
    """The other end of the FIFO."""

    def __init__(self, path: Path) -> None:
        os.mkfifo(path)
        self.path = path
        self.reader = os.open(path, os.O_RDONLY | os.O_NONBLOCK)

    def heard(self) -> bytes | None:
        """What was written since; b"" when nobody has it open, None when nothing has come."""
        try:
            return os.read(self.reader, 64)
        except BlockingIOError:
            return None


@pytest.fixture
def board(tmp_path: Path) -> Iterator[Mainboard]:
    board = Mainboard(tmp_path / "watchdog")
    yield board
    os.close(board.reader)


def test_it_is_fed_and_stopped_by_its_magic_character(board: Mainboard) -> None:
    device = DeviceTimer(board.path, 10.0)
    device.arm()
    assert board.heard() == b"\0"
    device.feed()
    assert board.heard() == b"\0"
    assert board.heard() is None
    device.disarm()
    assert board.heard() == b"V"
    assert board.heard() == b""


def test_one_that_was_left_running_is_stopped(board: Mainboard) -> None:
    DeviceTimer(board.path, 10.0).disarm()
    assert (board.heard(), board.heard()) == (b"V", b"")


def test_arming_again_closes_it_first(board: Mainboard) -> None:
    """Only one process, and that only once, can open a real one."""
    device = DeviceTimer(board.path, 10.0)
    device.arm()
    os.close(board.reader)
    with pytest.raises(Temporary):
        device.feed()
    with pytest.raises(Temporary):  # nobody reads: there is no such device now
        device.arm()
    board.reader = os.open(board.path, os.O_RDONLY | os.O_NONBLOCK)
    device.arm()
    device.disarm()
    assert (board.heard(), board.heard()) == (b"\0V", b"")


DAEMON = """
import sys
from pathlib import Path
from computeha.node.watchdog import DeviceTimer
getattr(DeviceTimer(Path(sys.argv[1]), 10.0), sys.argv[2])()
"""


def test_a_daemon_that_dies_does_not_close_it(board: Mainboard, tmp_path: Path) -> None:
    """That would feed it, and the host would outlive its promise. The next daemon goes on."""
    place = str(tmp_path / "notify")
    daemon = [sys.executable, "-c", DAEMON, str(board.path)]
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(place)
        systemd.settimeout(10)
        subprocess.run([*daemon, "arm"], env=os.environ | {"NOTIFY_SOCKET": place}, check=True)
        said, (kept,), *_ = socket.recv_fds(systemd, 100, 1)
    assert said == b"FDSTORE=1\nFDNAME=watchdog"
    assert (board.heard(), board.heard()) == (b"\0", None)
    start = f'LISTEN_PID=$$ LISTEN_FDNAMES=watchdog exec "$@" 3>&{kept}'
    board.path.rename(f"{board.path}.busy")  # the kernel lets nobody open it a second time
    subprocess.run(["bash", "-c", start, "-", *daemon, "disarm"], pass_fds=[kept], check=True)
    os.close(kept)
    assert (board.heard(), board.heard()) == (b"V", b"")


def test_what_is_missing_is_told_with_a_cure(tmp_path: Path) -> None:
    with pytest.raises(BobError, match="No such file") as error:
        DeviceTimer(tmp_path / "none", 10.0).arm()
    assert "driver" in error.value.cure


@pytest.mark.parametrize("content", [None, "V"])
def test_what_is_no_watchdog_is_not_trusted(tmp_path: Path, content: str | None) -> None:
    """`echo V > /dev/watchdog` without a driver leaves a plain file there."""
    path = Path("/dev/null")
    if content is not None:
        path = tmp_path / "watchdog"
        path.write_text(content)
    with pytest.raises(BobError) as error:
        DeviceTimer(path, 10.0).arm()
    assert "It is not a watchdog" in error.value.cure


class Driver:
    """What a device of the kernel answers; `nowayout` as its driver has it."""

    def __init__(self, folder: Path) -> None:
        self.does, self.name, self.least = watchdog.MAGIC_CLOSE, b"Software Watchdog", 10
        self._sys = folder / "sys"

    def ioctl(self, _: int, request: int, __: bytes) -> bytes:
        info, least = watchdog.INFO.pack(self.does, 1, self.name), watchdog.INTEGER.pack(self.least)
        return {watchdog.SUPPORT: info, watchdog.SET_TIMEOUT: least}[request]

    def nowayout(self, folder: str, says: str) -> None:
        (self._sys / folder).mkdir(parents=True)
        (self._sys / folder / "nowayout").write_text(f"{says}\n")


@pytest.fixture
def driver(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Driver:
    """It stands behind the FIFO, so what is written can be read."""
    driver = Driver(tmp_path)
    monkeypatch.setattr(watchdog, "SYS", tmp_path / "sys")
    monkeypatch.setattr(watchdog.fcntl, "ioctl", driver.ioctl)
    monkeypatch.setattr(DeviceTimer, "_is_emulated", lambda _: False)
    return driver


@pytest.mark.parametrize(
    ("does", "name", "least", "fault"),
    [
        (watchdog.MAGIC_CLOSE, b"Software Watchdog", 30, "minimum timeout of 30 s"),
        (watchdog.MAGIC_CLOSE | watchdog.ONLY_WARNS, b"Intel AMT", 10, "only warns"),
        (0, b"any", 10, "stops when this daemon dies"),
    ],
)
def test_one_that_resets_nobody_in_time_is_stopped_again(
    board: Mainboard, driver: Driver, does: int, name: bytes, least: int, fault: str
) -> None:
    """The host would still run when others take it for dead."""
    driver.does, driver.name, driver.least = does, name, least
    with pytest.raises(Permanent, match=fault) as error:
        DeviceTimer(board.path, 10.0).arm()
    assert error.value.cure
    assert (board.heard(), board.heard()) == (b"V", b"")


def test_the_driver_of_bmcs_goes_on_though_it_does_not_say_so(
    board: Mainboard, driver: Driver
) -> None:
    driver.does, driver.name = 0, watchdog.BMC_DRIVER
    driver.nowayout("module/ipmi_watchdog/parameters", "N")
    device = DeviceTimer(board.path, 10.0)
    device.arm()
    device.disarm()
    assert (board.heard(), board.heard()) == (b"\0V", b"")


@pytest.mark.parametrize(
    ("folder", "says"),
    [("class/watchdog/watchdog0", "1"), ("module/ipmi_watchdog/parameters", "Y")],
)
def test_one_that_cannot_be_stopped_is_fed_instead(
    board: Mainboard, driver: Driver, folder: str, says: str
) -> None:
    driver.does = 0  # it goes on for the same reason
    driver.nowayout(folder, says)
    if "ipmi" in folder:  # the first one is another
        driver.name = watchdog.BMC_DRIVER
        driver.nowayout("class/watchdog/watchdog0", "0")
    device = DeviceTimer(board.path, 10.0)
    device.arm()
    for _ in range(2):
        with pytest.raises(Permanent, match="cannot be stopped"):
            device.disarm()
    assert (board.heard(), board.heard()) == (b"\0VV", None)  # it is still open


def test_the_one_of_the_kernel_is_told_apart(board: Mainboard, driver: Driver) -> None:
    driver.does = watchdog.MAGIC_CLOSE
    for name in (watchdog.SOFTDOG, b"iTCO_wdt"):
        driver.name, device = name, DeviceTimer(board.path, 10.0)
        device.arm()
        assert device.soft == (name == watchdog.SOFTDOG)
        device.disarm()


def test_which_one_is_configured() -> None:
    assert isinstance(timer(Promise("ipmi", 10.0, Isolation.FENCE)), BmcTimer)
    assert isinstance(timer(Promise("/dev/watchdog", 10.0, Isolation.FENCE)), DeviceTimer)
