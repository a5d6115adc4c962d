"""Runs one probe on this host, as `bob-agent --part bob.verify`.

The request, {"probe": NAME, ...arguments}, is read from stdin because it may hold passwords. The
result is printed as JSON.
"""

from __future__ import annotations

import json
import os
import sys
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from pathlib import Path
from typing import Any

from bob.errors import BobError
from bob.provision.agents import DATA_ROOT
from bob.provision.host_report import SANDBOX_MARK
from bob.verify import frames
from computeha.bmc.session import Account, Session, program
from computeha.node import ipmi
from healthcheck.node.host import clock
from sidecars.compute import trunk, uplink

WRITES, BLOCK = 51, 4096
AT_ONCE = 8


def host() -> dict[str, Any]:
    """Measure the system disk, and read the clock's state and the BMC's GUID."""
    times, guid = [], ""
    with tempfile.TemporaryFile(dir=DATA_ROOT, buffering=0) as file:
        for _ in range(WRITES):
            began = time.monotonic()
            file.write(os.urandom(BLOCK))
            os.fdatasync(file.fileno())
            times.append(time.monotonic() - began)
    with suppress(BobError):
        guid = ipmi.guid()
    return {
        "write": sorted(times)[WRITES // 2],
        "synchronized": clock().disciplined,
        "sandbox": Path(SANDBOX_MARK).exists(),
        "guid": guid,
    }


def networks(
    token: str,
    own: str,
    peers: Sequence[str],
    addresses: Mapping[str, str],
    vlans: Mapping[str, int],
    mtu: int,
) -> dict[str, Any]:
    """Exchange frames on the host's networks, and on those of the VMs, whose MTU is `mtu`."""
    links = uplink.links()
    lanes = [
        frames.Lane(name, link["ifname"], 0, link["mtu"])
        for name, address in addresses.items()
        for link in links
        if any(each.get("local") == address for each in link.get("addr_info", ()))
    ]
    if uplink.UPLINK.exists():
        nic = uplink.UPLINK.read_text()
        below = (trunk.parent_of(links, nic) or {"ifname": nic})["ifname"]
        lanes += (frames.Lane(name, below if n else nic, n, mtu) for name, n in vlans.items())
    heard = frames.exchange(token, own, peers, lanes)
    return {each.name: {"mtu": each.mtu, "heard": heard[each.name]} for each in lanes}


def bmcs(accounts: Mapping[str, Mapping[str, Any]]) -> dict[str, Any]:
    """Return each BMC's GUID and power state, or the error from querying it."""

    def ask(account: Mapping[str, Any]) -> dict[str, str]:
        try:
            with closing(Session(program())) as session:
                session.login(Account(**account))
                return {"guid": session.ask("guid"), "power": session.ask("status")}
        except BobError as error:
            return {"error": error.message, "cure": error.cure}

    with ThreadPoolExecutor(AT_ONCE) as pool:
        return dict(zip(accounts, pool.map(ask, accounts.values()), strict=True))


PROBES: dict[str, Callable[..., dict[str, Any]]] = {
    each.__name__: each for each in (host, networks, bmcs)
}

if __name__ == "__main__":
    os.environ["PATH"] = f"{os.environ.get('PATH', '')}:/usr/sbin:/usr/bin:/sbin:/bin"
    order = json.load(sys.stdin)
    try:
        json.dump(PROBES[order.pop("probe")](**order), sys.stdout)
    except OSError as failure:
        sys.exit(str(failure))
