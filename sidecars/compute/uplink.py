"""The NIC that carries the guests: its VLANs, and whether its wiring has drifted."""

from __future__ import annotations

import json
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from sidecars.compute import trunk
from sidecars.compute.units import HOME, WIRE, Host
from sidecars.runtime.log import LOG
from sidecars.runtime.process import run

NICS, UPLINK = Path("/sys/class/net"), Path("/run/bob/compute/uplink")


def with_vlans(host: Host, links: Sequence[Mapping[str, Any]]) -> Host:
    """Return the host with `vlans` and `trunk` set from `ip -details -json address` output."""

    def carries_guests(link: Mapping[str, Any]) -> bool:
        if host.nic:
            return bool(link["ifname"] == host.nic)
        return any(each.get("local") == host.address for each in link.get("addr_info", ()))

    own = next((link for link in links if carries_guests(link)), {"ifname": ""})
    shares = not host.nic and host.datapath == "system"
    carrier = (shares and trunk.parent_of(links, own["ifname"])) or own
    ids = {*trunk.vlans_on(links, carrier["ifname"]), host.lan_vlan} - {0}
    return replace(host, vlans=tuple(sorted(ids)), trunk=not trunk.is_vlan(carrier))


def links() -> list[dict[str, Any]]:
    """Return all NICs of this host, as reported by `ip`."""
    found: list[dict[str, Any]] = json.loads(run("ip", "-details", "-json", "address", "show"))
    return found


def fingerprint() -> tuple[str, ...]:
    """Return a value that changes when the NIC is recreated or reconfigured, without forking."""
    with suppress(OSError):
        nic = NICS / UPLINK.read_text()
        return tuple((nic / name).read_text() for name in ("ifindex", "mtu", "address", "flags"))
    return ()


def reconcile(host: Host) -> None:
    """Restore the tc filters and the MTU if they have drifted."""
    try:
        run(sys.executable, "-IS", str(HOME / "wire.py"), *host.wire.split(), "--check")
    except TimeoutError:
        raise  # a slow host is no reason to interrupt the VMs' network
    except OSError as drift:
        LOG.warning("restarting %s: %s", WIRE, drift)
        run("systemctl", "restart", WIRE)
