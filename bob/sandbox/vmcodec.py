"""Codec for QEMU's protocol between a BMC (ipmi_sim) and its mainboard. Performs no I/O.

Each direction is a stream of frames. A frame is an IPMI message terminated by A0, or a command
terminated by A1. Those two bytes and the escape byte AA are escaped within a frame. Sources:
OpenIPMI's lanserv/serial_ipmi.c (codec "VM") and QEMU's hw/ipmi/ipmi_bmc_extern.c.
"""

from __future__ import annotations

from collections.abc import Iterator

MESSAGE_END, COMMAND_END, ESCAPE = 0xA0, 0xA1, 0xAA

# Commands from the BMC. A mainboard may ignore the others (attention, interrupts, NMI).
POWER_OFF, RESET, SHUTDOWN = 0x03, 0x04, 0x09

_VERSION, _CAPABILITIES = 0xFF, 0x08
_CAN_POWER, _CAN_RESET, _CAN_SHUTDOWN = 0x01, 0x02, 0x20
GREETING = bytes(
    (
        _VERSION,
        1,
        COMMAND_END,
        _CAPABILITIES,
        _CAN_POWER | _CAN_RESET | _CAN_SHUTDOWN,
        COMMAND_END,
    )
)


class Decoder:
    """Splits the byte stream into frames, buffering any incomplete frame."""

    def __init__(self) -> None:
        self._frame = bytearray()
        self._escaped = False

    def feed(self, data: bytes) -> Iterator[tuple[int, bytes]]:
        """Yield (MESSAGE_END | COMMAND_END, frame) for each frame completed by `data`."""
        for byte in data:
            if byte in (MESSAGE_END, COMMAND_END):
                frame, self._frame = bytes(self._frame), bytearray()
                yield byte, frame
            elif byte == ESCAPE:
                self._escaped = True
            else:
                self._frame.append(byte & ~0x10 if self._escaped else byte)
                self._escaped = False


def request(sequence: int, netfn: int, command: int, data: bytes) -> bytes:
    """Encode an in-band IPMI request."""
    message = bytes((sequence, netfn << 2, command)) + data
    checked = message + bytes((-sum(message) & 0xFF,))
    return escape(checked) + bytes((MESSAGE_END,))


def response(frame: bytes) -> tuple[int, bytes] | None:
    """Decode a message frame into (sequence, completion code + data); None if it is corrupt."""
    if len(frame) < 5 or sum(frame) & 0xFF:
        return None
    return frame[0], frame[3:-1]


def escape(data: bytes) -> bytes:
    """Escape the three framing bytes."""
    out = bytearray()
    for byte in data:
        if byte in (MESSAGE_END, COMMAND_END, ESCAPE):
            out += bytes((ESCAPE, byte | 0x10))
        else:
            out.append(byte)
    return bytes(out)


def set_watchdog(seconds: float, *, running: bool) -> bytes:
    """Encode Set Watchdog Timer (IPMI 2.0, 27.6): timer use SMS/OS, action hard reset or none."""
    ticks = round(seconds * 10)
    use = 0x44 if running else 0x04  # 0x40: do not stop the timer
    return bytes((use, 0x01 if running else 0x00, 0, 0x10)) + ticks.to_bytes(2, "little")
