"""An emulated site DNS server, which resolves only the sandbox's host names.

Run in the switch's namespace as `python -m bob.sandbox.nameserver ADDRESS NAME=ADDRESS,…`.
"""

from __future__ import annotations

import socket
import struct
import sys
from collections.abc import Mapping

from bob.sandbox import helper
from bob.sandbox.cgroups import Hierarchies
from bob.sandbox.layout import Layout

DOMAIN = "site.example"
_A, _ANY, _INTERNET = 1, 255, 1
_NO_SUCH_NAME = 3
_SECONDS = 60


def address(layout: Layout) -> str:
    """Return the DNS server's address."""
    return layout.bridge_address("mgmt")


def start(layout: Layout, hierarchies: Hierarchies) -> None:
    """Start the server, unless it is already running with the current host list."""
    known = ",".join(f"{name}={address}" for name, address in layout.mgmt_addresses.items())
    folder = layout.dir / "nameserver"
    if helper.pid(folder / "pid", known) is not None:
        return
    folder.mkdir(exist_ok=True)
    cgroup = hierarchies.make_unified(f"{layout.helper_cgroup}/nameserver")
    if any((cgroup / "cgroup.procs").read_text().split()):
        hierarchies.kill(f"{layout.helper_cgroup}/nameserver")  # its host list is outdated
    helper.start(
        [
            "nsenter", f"--net=/run/netns/{layout.netns}",
            sys.executable, "-S", "-B", "-m", "bob.sandbox.nameserver", address(layout), known,
        ],
        cgroup=cgroup,
        pid_file=folder / "pid",
        log=folder / "log",
        environment=helper.python_environment(),
    )  # fmt: skip


def answer(query: bytes, hosts: Mapping[str, str]) -> bytes | None:
    """Build the response to a query (RFC 1035); None unless it is valid with one question."""
    try:
        number, flags, questions = struct.unpack_from("!HHH", query)
        end, labels = 12, []
        while length := query[end]:
            labels.append(query[end + 1 : end + 1 + length].decode("ascii").lower())
            end += 1 + length
        kind, family = struct.unpack_from("!HH", query, end + 1)
    except (IndexError, UnicodeDecodeError, struct.error):
        return None
    if flags & 0x8000 or questions != 1:
        return None
    host, _, domain = ".".join(labels).partition(".")
    found = hosts.get(host) if domain == DOMAIN else None
    code = 0 if found or ".".join(labels) == DOMAIN else _NO_SUCH_NAME
    records = b""
    if found and kind in (_A, _ANY) and family == _INTERNET:
        # 0xC00C is a compression pointer to the name in the question.
        records = struct.pack("!HHHIH", 0xC00C, _A, _INTERNET, _SECONDS, 4) + socket.inet_aton(
            found
        )
    # Flags: authoritative answer with recursion available, like a real site DNS server.
    head = struct.pack(
        "!HHHHHH", number, 0x8480 | (flags & 0x7900) | code, 1, 1 if records else 0, 0, 0
    )
    return head + query[12 : end + 5] + records


def main() -> None:
    """Serve queries until killed."""
    hosts = dict(pair.split("=") for pair in sys.argv[2].split(","))
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as server:
        server.bind((sys.argv[1], 53))
        while True:
            query, client = server.recvfrom(4096)
            if reply := answer(query, hosts):
                server.sendto(reply, client)


if __name__ == "__main__":
    main()
