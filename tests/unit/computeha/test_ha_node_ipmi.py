"""What is sent to the BMC, byte by byte, and what its answers mean."""

from __future__ import annotations

import ctypes
import socket
import threading
from pathlib import Path

import pytest

from bob.errors import BobError, Temporary
from computeha.node import ipmi

GUID = bytes(range(16))


class Bmc:
    """`timer` is what it says of its watchdog."""

    def __init__(self, answer: bytes = b"\0", timer: str = "04 00 00 10 64 00 64 00") -> None:
        self.answer = answer
        self.timer = bytes.fromhex(timer)
        self.asked: list[tuple[int, int, str]] = []

    def __call__(self, netfn: int, command: int, data: bytes) -> bytes:
        self.asked.append((netfn, command, data.hex(" ")))
        return self.answer + (self.timer if command == ipmi.GET_WATCHDOG else b"")


def test_the_timer_resets_the_host_after_its_time() -> None:
    """The layout is that of IPMI 2.0, 27.6; 10 s are 100 tenths."""
    bmc = Bmc()
    timer = ipmi.BmcTimer(10.0, bmc)
    timer.arm()
    timer.feed()
    timer.disarm()
    assert bmc.asked == [
        (6, 0x25, ""),
        (6, 0x24, "44 01 00 10 64 00"),
        (6, 0x22, ""),
        (6, 0x22, ""),
        (6, 0x24, "04 00 00 10 00 00"),
    ]


@pytest.mark.parametrize(
    ("timer", "ours", "free"),
    [
        ("44 01 00 10 2c 01 a0 00", False, False),  # 16 of 30 s are left: systemd feeds it
        ("44 01 00 10 2c 01 a0 00", True, True),
        ("44 01 00 10 70 17 d0 07", False, True),  # 200 of 600 s: a reboot has left it behind
    ],
)
def test_a_timer_that_somebody_else_feeds_is_left_alone(timer: str, ours: bool, free: bool) -> None:
    bmc = Bmc(timer=timer)
    if free:
        ipmi.BmcTimer(10.0, bmc).arm(ours)
    else:
        with pytest.raises(Temporary, match="another process feeds"):
            ipmi.BmcTimer(10.0, bmc).arm(ours)
    assert (ipmi.SET_WATCHDOG in [command for _, command, _ in bmc.asked]) == free


@pytest.mark.parametrize("answer", [b"\x80", b"\xcc\0", b""])
def test_a_refusal_is_an_error(answer: bytes) -> None:
    timer = ipmi.BmcTimer(10.0, Bmc(answer))
    for call in (timer.arm, timer.feed, timer.disarm):
        with pytest.raises(BobError, match="refused"):
            call()


def test_the_name_of_the_host() -> None:
    assert ipmi.guid(Bmc(b"\0" + GUID)) == GUID.hex()
    with pytest.raises(BobError):
        ipmi.guid(Bmc(b"\0" + GUID[:8]))


@pytest.mark.parametrize(("line", "answer"), [(b"00 01 ff\n", b"\0\x01\xff"), (b"timeout\n", None)])
def test_the_socket_of_an_emulated_host(tmp_path: Path, line: bytes, answer: bytes | None) -> None:
    path, heard = tmp_path / "s", []
    with socket.socket(socket.AF_UNIX) as server:
        server.bind(str(path))
        server.listen()

        def serve() -> None:
            client, _ = server.accept()
            with client, client.makefile("rwb") as stream:
                heard.append(stream.readline())
                stream.write(line)

        thread = threading.Thread(target=serve)
        thread.start()
        if answer is None:
            with pytest.raises(Temporary, match="is not responding"):
                ipmi.ask_socket(path, 6, 0x24, b"\x44\x01")
        else:
            assert ipmi.ask_socket(path, 6, 0x24, b"\x44\x01") == answer
        thread.join()
    assert heard == [b"6 24 44 1\n"]


def test_the_calls_of_the_kernel(monkeypatch: pytest.MonkeyPatch) -> None:
    """A driver that answers a question of somebody else first."""
    sent: list[ipmi.Request] = []
    data: list[bytes] = []

    def ioctl(_: int, call: int, request: ctypes.Structure) -> None:
        if call == ipmi.SEND_COMMAND:
            assert isinstance(request, ipmi.Request)
            sent.append(request)
            data.append(ctypes.string_at(request.message.data, request.message.length))
            return
        assert call == ipmi.RECEIVE and isinstance(request, ipmi.Received)
        late = not answers
        answers.append(late)
        request.id = 0 if late else sent[0].id
        request.message.length = 2
        ctypes.memmove(request.message.data, b"\x01\x02" if late else b"\x00\x07", 2)

    answers: list[bool] = []
    monkeypatch.setattr(ipmi.fcntl, "ioctl", ioctl)
    assert ipmi.ask_device(Path("/dev/null"), 6, 0x24, b"\x44\x01") == b"\x00\x07"
    assert (sent[0].message.netfn, sent[0].message.command, data) == (6, 0x24, [b"\x44\x01"])
    # Their numbers hold the sizes of what they take, see ioctl(2).
    for call, kind in (
        (ipmi.SEND_COMMAND, ipmi.Request),
        (ipmi.RECEIVE, ipmi.Received),
    ):
        assert call >> 16 & 0x3FFF == ctypes.sizeof(kind)
