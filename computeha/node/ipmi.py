"""In-band IPMI 2.0 requests to this host's own BMC.

Requests go through the kernel driver or, on an emulated host, through its mainboard's socket.
"""

from __future__ import annotations

import ctypes
import fcntl
import os
import select
import socket
import time
from collections.abc import Callable
from pathlib import Path

from bob.errors import BobError, Permanent, Temporary

DEVICE, SOCKET = Path("/dev/ipmi0"), Path("/run/bmc/ipmi.sock")
SMBIOS_UUID, PLATFORM = Path("/sys/class/dmi/id/product_uuid"), Path("/sys/bus/platform/devices")
CONTAINER = Path("/run/systemd/container")
ANSWER_SECONDS = 2.0
APPLICATION = 0x06
RESET_WATCHDOG, SET_WATCHDOG, GET_WATCHDOG, GET_GUID = 0x22, 0x24, 0x25, 0x37
RUNS = 0x40  # the running bit in the first byte of the Get Watchdog Timer response
GUID_BYTES = 16

# The kernel IPMI driver's interface, from linux/ipmi.h.
SYSTEM_INTERFACE, BMC_CHANNEL = 0x0C, 0x0F
SEND_COMMAND, RECEIVE = 0x8028690D, 0xC030690B  # ioctl numbers on 64-bit platforms
ANSWER_BYTES = 256

Ask = Callable[[int, int, bytes], bytes]
"""`ask(netfn, command, data)` returns the completion code and data. Raises `BobError`."""


def ask(netfn: int, command: int, data: bytes = b"") -> bytes:
    """Send a request over the available interface. Raises `Permanent` if there is none."""
    if DEVICE.exists():
        return ask_device(DEVICE, netfn, command, data)
    if SOCKET.exists():
        return ask_socket(SOCKET, netfn, command, data)
    raise Permanent(f"{DEVICE} does not exist", cure="modprobe -a ipmi_si ipmi_devintf")


def ask_socket(path: Path, netfn: int, command: int, data: bytes) -> bytes:
    """Send a request to an emulated BMC as a line of hex; it replies in hex or with `timeout`."""
    line = " ".join(f"{byte:x}" for byte in (netfn, command, *data))
    try:
        with socket.socket(socket.AF_UNIX) as way:
            way.settimeout(ANSWER_SECONDS)
            way.connect(str(path))
            way.sendall(line.encode() + b"\n")
            with way.makefile("rb") as stream:
                return bytes.fromhex(stream.readline().decode())
    except (OSError, ValueError) as error:
        raise Temporary(f"the BMC is not responding: {error}") from None


class Address(ctypes.Structure):
    """struct ipmi_system_interface_addr"""

    _fields_ = (("type", ctypes.c_int), ("channel", ctypes.c_short), ("lun", ctypes.c_ubyte))


class Message(ctypes.Structure):
    """struct ipmi_msg"""

    _fields_ = (
        ("netfn", ctypes.c_ubyte),
        ("command", ctypes.c_ubyte),
        ("length", ctypes.c_ushort),
        ("data", ctypes.c_void_p),
    )


class Request(ctypes.Structure):
    """struct ipmi_req"""

    _fields_ = (
        ("address", ctypes.c_void_p),
        ("address_length", ctypes.c_uint),
        ("id", ctypes.c_long),
        ("message", Message),
    )


class Received(ctypes.Structure):
    """struct ipmi_recv"""

    _fields_ = (
        ("type", ctypes.c_int),
        ("address", ctypes.c_void_p),
        ("address_length", ctypes.c_uint),
        ("id", ctypes.c_long),
        ("message", Message),
    )


def ask_device(path: Path, netfn: int, command: int, data: bytes) -> bytes:
    """Send a request through the kernel driver. Raises `Temporary`."""
    number = time.monotonic_ns() & 0x7FFFFFFF
    try:
        device = os.open(path, os.O_RDWR | os.O_CLOEXEC)
        try:
            _send(device, number, netfn, command, data)
            until = time.monotonic() + ANSWER_SECONDS
            while select.select([device], [], [], max(0.0, until - time.monotonic()))[0]:
                found, answer = _receive(device)
                if found == number:
                    return answer
        finally:
            os.close(device)
    except OSError as error:
        raise Temporary(f"{path}: {error.strerror}") from None
    raise Temporary("the BMC timed out")


def _send(device: int, number: int, netfn: int, command: int, data: bytes) -> None:
    address, content = Address(SYSTEM_INTERFACE, BMC_CHANNEL, 0), ctypes.create_string_buffer(data)
    message = Message(netfn, command, len(data), ctypes.addressof(content))
    request = Request(ctypes.addressof(address), ctypes.sizeof(address), number, message)
    fcntl.ioctl(device, SEND_COMMAND, request)


def _receive(device: int) -> tuple[int, bytes]:
    address, content = Address(), ctypes.create_string_buffer(ANSWER_BYTES)
    message = Message(0, 0, ANSWER_BYTES, ctypes.addressof(content))
    received = Received(0, ctypes.addressof(address), ctypes.sizeof(address), 0, message)
    fcntl.ioctl(device, RECEIVE, received)
    return received.id, content.raw[: received.message.length]


def guid(ask: Ask = ask) -> str:
    """Read the BMC's system GUID as 32 hex digits in wire order. Raises `BobError`."""
    try:
        return _data(ask(APPLICATION, GET_GUID, b""), GUID_BYTES).hex()
    except Permanent:
        if found := _smbios_uuid():
            return found
        raise


def _smbios_uuid() -> str:
    """Read the UUID that Redfish reports, on a host whose firmware declares no IPMI interface."""
    if CONTAINER.exists() or any([*PLATFORM.glob("*ipmi*"), *PLATFORM.glob("IPI0001*")]):
        return ""
    try:
        return SMBIOS_UUID.read_text().strip().replace("-", "").lower()
    except OSError:
        return ""


class BmcTimer:
    """The BMC's watchdog timer. Any call may raise `BobError`."""

    soft = False

    def __init__(self, seconds: float, ask: Ask = ask) -> None:
        self._seconds = seconds
        self._ask = ask

    def arm(self, ours: bool = False) -> None:
        """Start the timer, which resets the host unless `feed` is called in time.

        Refuses if another process feeds the BMC's only timer, since it would then never reset a
        hung host.
        """
        if not ours and self._is_fed():
            raise Temporary(
                "another process feeds the BMC's watchdog",
                cure="Stop it: systemd's RuntimeWatchdogSec, or sbd.",
            )
        self._set(0x44, 1, self._seconds)  # use: OS, do not stop if running; action: reset
        try:
            self.feed()
        except BobError:  # the timer may have started anyway
            self.disarm()
            raise

    def feed(self) -> None:
        """Restart the countdown."""
        _data(self._ask(APPLICATION, RESET_WATCHDOG, b""), 0)

    def disarm(self) -> None:
        """Stop the timer."""
        self._set(0x04, 0, 0.0)

    def _is_fed(self) -> bool:
        """Return whether the timer is running with over a third of its time left.

        A timer left over from an earlier boot runs down instead.
        """
        use, *_, low, high, left_low, left_high = _data(
            self._ask(APPLICATION, GET_WATCHDOG, b""), 8
        )
        whole, left = low + 256 * high, left_low + 256 * left_high
        return bool(use & RUNS) and 3 * left > whole

    def _set(self, use: int, action: int, seconds: float) -> None:
        """Send Set Watchdog Timer (IPMI 2.0, 27.6).

        The fields are: use, action, no pre-timeout, clear the expiration flag, and the count in
        tenths of a second.
        """
        count = int(seconds * 10).to_bytes(2, "little")
        _data(self._ask(APPLICATION, SET_WATCHDOG, bytes((use, action, 0, 0x10)) + count), 0)


def _data(answer: bytes, length: int) -> bytes:
    if not answer or answer[0] or len(answer) <= length:
        raise BobError(f"the BMC refused (code {answer[:1].hex() or 'missing'})")
    return answer[1 : 1 + length]
