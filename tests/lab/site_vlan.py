"""The site's router on a VLAN. It tags in user space, since the kernel may have no 802.1Q."""

from __future__ import annotations

import fcntl
import os
import select
import socket
import struct
import subprocess
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from bob.machine.programs import run

TUNSETIFF, TAP_WITHOUT_HEADER = 0x400454CA, 0x1002
SOL_PACKET, PACKET_AUXDATA, ETH_P_ALL, VLAN_VALID = 263, 8, 3, 0x10
AUXDATA = struct.Struct("IIIHHHH")  # status, …, tag, tag protocol


@contextmanager
def router(link: str, vlan: int, address: str) -> Iterator[str]:
    """This machine has `address` on that VLAN of its `link` to the sandbox; the NIC's name."""
    name, over = f"bob-vlan{vlan}", threading.Event()
    with ExitStack() as stack:
        tap = os.open("/dev/net/tun", os.O_RDWR)
        stack.callback(os.close, tap)
        fcntl.ioctl(tap, TUNSETIFF, struct.pack("16sH", name.encode(), TAP_WITHOUT_HEADER))
        run("ip", "address", "add", address, "dev", name)
        run("ip", "link", "set", name, "up")
        wire = stack.enter_context(socket.socket(socket.AF_PACKET, socket.SOCK_RAW))
        wire.setsockopt(SOL_PACKET, PACKET_AUXDATA, 1)
        wire.bind((link, ETH_P_ALL))
        thread = threading.Thread(target=_relay, args=(tap, wire, vlan, over))
        thread.start()
        stack.callback(thread.join)
        stack.callback(over.set)
        yield name


@contextmanager
def dhcp_server(nic: str, first: str, last: str, directory: Path) -> Iterator[None]:
    config = directory / "udhcpd.conf"
    config.write_text(
        f"interface {nic}\nstart {first}\nend {last}\noption subnet 255.255.255.0\n"
        f"lease_file {directory}/leases\npidfile {directory}/pid\n"
    )
    (directory / "leases").touch()
    with subprocess.Popen(["busybox", "udhcpd", "-f", config]) as server:
        try:
            yield
        finally:
            server.terminate()


def _relay(tap: int, wire: socket.socket, vlan: int, over: threading.Event) -> None:
    while not over.is_set():
        ready = select.select([tap, wire], [], [], 0.2)[0]
        with suppress(OSError):  # a frame may get lost
            if tap in ready:
                frame = os.read(tap, 65536)
                wire.send(frame[:12] + struct.pack("!HH", 0x8100, vlan) + frame[12:])
            if wire in ready:
                frame, more, _, (_, _, kind, *_) = wire.recvmsg(65536, 64)
                status, *_, tag, _ = AUXDATA.unpack(more[0][2])
                if status & VLAN_VALID and tag & 0xFFF == vlan and kind != socket.PACKET_OUTGOING:
                    os.write(tap, frame)
