"""Undoes a change to the host's network that cuts the host off from the servers."""

from __future__ import annotations

import json
import socket
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

AGENT = Path("/etc/bob/consul-mgmt/consul.json")
MARK = Path("/run/bob/compute/rolled-back")
GOSSIP_PORT = 8301
CONNECT_SECONDS, SETTLE_SECONDS = 1.0, 10.0  # a NIC may renegotiate its link after a new MTU
RETRY_SECONDS = 600.0
LOST = "the VMs' network was rolled back: with it, this host lost its peers"


def peers(agent: Path = AGENT) -> list[str]:
    """Read the other servers' addresses on mgmt."""
    with suppress(OSError, ValueError, KeyError):
        config = json.loads(agent.read_text())
        return [each for each in config["retry_join"] if each != config["bind_addr"]]
    return []


def reaches(addresses: Sequence[str], seconds: float) -> bool:
    """Return whether any address responds within `seconds`. Each is tried at least once."""
    end = time.monotonic() + seconds
    while addresses:
        for address in addresses:
            try:
                socket.create_connection((address, GOSSIP_PORT), CONNECT_SECONDS).close()
            except ConnectionRefusedError:
                pass
            except OSError:
                continue
            return True
        if time.monotonic() >= end:
            break
        time.sleep(CONNECT_SECONDS / 4)
    return False


def guarded(
    change: str,
    apply: Callable[[], None],
    undo: Callable[[], None],
    reachable: Callable[[float], bool],
    mark: Path = MARK,
) -> None:
    """Apply a change. If it cuts the host off from its peers, roll back and raise `OSError`.

    The same `change` is then refused for `RETRY_SECONDS`, so that the host's network does not flap.
    """
    recent = mark.exists() and time.time() - mark.stat().st_mtime < RETRY_SECONDS
    if recent and mark.read_text() == change:
        raise OSError(LOST)
    had_peers = reachable(0.0)
    try:
        apply()
    except OSError:
        if had_peers and not reachable(SETTLE_SECONDS):
            undo()
        raise
    if had_peers and not reachable(SETTLE_SECONDS):
        undo()
        if reachable(SETTLE_SECONDS):
            mark.parent.mkdir(parents=True, exist_ok=True)
            mark.write_text(change)
            raise OSError(LOST)
        apply()  # the rollback did not help, so the change was not the cause
    mark.unlink(missing_ok=True)
