"""The supervised systemd units, and how each is probed."""

from __future__ import annotations

import re
import time
from collections.abc import Iterable, Iterator, Mapping
from fnmatch import fnmatchcase
from pathlib import Path
from urllib.parse import urlsplit

from healthcheck.config import HealthConfig
from healthcheck.node.facts import Unit
from healthcheck.supervision import pings
from healthcheck.supervision.decide import Look, Policy
from sidecars.compute.units import COMPUTE, ROUTING, SWITCH, WIRE

LOOPBACK = "127.0.0.1"
STORE, STORE_PORT = "bob-influxdb", 8586
WEB, WEB_PORT = "bob-web", 8006
SWITCHES = re.compile(r"^\w*voluntary_ctxt_switches:\s+(\d+)", re.MULTILINE)
CPUCLOCK_SCHED = 2

OVS = Policy(for_vms=True, restart_failed=True, must_run=True)
AGENT = Policy(for_vms=True, event_loop=True)
POLICIES: Mapping[str, Policy] = {
    "ovs-vswitchd": OVS,
    "ovsdb-server": OVS,
    "libvirtd": Policy(for_vms=True, restart_failed=True),  # socket-activated
    COMPUTE: AGENT,
    SWITCH: AGENT,
    "docker": Policy(restart_failed=True),
    "containerd": Policy(restart_failed=True),
    **dict.fromkeys((*ROUTING, STORE, WEB, "ceph-mon@*", "ceph-mgr@*", "ceph-osd@*"), Policy()),
}
"""The policy for each unit name or pattern. `HealthConfig.units` get the default.

A daemon without a ping must wake up at least every 30 s.
"""


def unit_names(config: HealthConfig) -> tuple[str, ...]:
    """Return the unit names and patterns to query systemd for."""
    return tuple(f"{name}.service" for name in dict.fromkeys((*config.units, *POLICIES, WIRE)))


def pings_of(config: HealthConfig) -> dict[str, pings.Ping]:
    """Return the ping of each unit that has one."""
    mgmt, members = config.networks[0].address, pings.get("/v1/agent/members")
    nomad = urlsplit(config.nomad).port or 0
    return {
        "ovs-vswitchd": pings.unix(
            "/run/openvswitch/ovs-vswitchd.{pid}.ctl", pings.json_rpc("version")
        ),
        "ovsdb-server": pings.unix("/run/openvswitch/db.sock", pings.json_rpc("echo")),
        "libvirtd": pings.Persistent("/run/libvirt/libvirt-sock-ro", pings.LIBVIRT_AUTH_LIST),
        "docker": pings.unix("/run/docker.sock", pings.get("/_ping")),
        "containerd": pings.unix("/run/containerd/containerd.sock", pings.HTTP2),
        "nomad": pings.tcp(LOOPBACK, nomad, pings.get("/v1/agent/health"), tls=True),
        STORE: pings.tcp(mgmt, STORE_PORT, pings.get("/ping"), tls=True),
        WEB: pings.tcp(mgmt, WEB_PORT, pings.get("/favicon.ico"), tls=True),
        **{
            f"consul-{network.name}": pings.tcp(LOOPBACK, network.http_port, members)
            for network in config.networks
        },
    }


def look(units: Iterable[Unit], by_unit: Mapping[str, pings.Ping]) -> Iterator[Look]:
    """Probe each installed daemon, skipping `for_vms` ones unless this is a Bob compute host."""
    loaded = {unit.name: unit for unit in units if unit.loaded}
    compute_host = loaded.pop(WIRE, None) is not None
    for name, unit in loaded.items():
        policy = next((it for of, it in POLICIES.items() if fnmatchcase(name, of)), Policy())
        if policy.for_vms and not compute_host:
            continue
        if unit.state != "active" or not unit.pid:
            yield Look(name, policy, unit.state)
            continue
        answered = by_unit[name](unit.pid) if name in by_unit else None
        try:
            yield Look(name, policy, unit.state, unit.pid, *progress(unit.pid), answered)
        except OSError:  # it has just exited
            yield Look(name, policy, "deactivating")


def progress(pid: int) -> tuple[int, int]:
    """Return a process's CPU time in nanoseconds, and its main thread's context switches.

    Neither read waits for the process. Raises `OSError`.
    """
    return cpu_time(pid), sum(map(int, SWITCHES.findall(Path(f"/proc/{pid}/status").read_text())))


def cpu_time(pid: int) -> int:
    """Return a process's CPU time in nanoseconds. Raises `OSError`."""
    return time.clock_gettime_ns(~pid << 3 | CPUCLOCK_SCHED)  # as clock_getcpuclockid(3)
