"""Memory, CPU, clock, uptime and units of this host, from the kernel and from systemd."""

from __future__ import annotations

import ctypes
import json
import os
import time
from collections.abc import Sequence
from pathlib import Path

from healthcheck.node.children import Children
from healthcheck.node.facts import Clock, Connections, Memory, Unit

MEMORY, COUNTERS = Path("/proc/meminfo"), Path("/proc/vmstat")
PRESSURE = Path("/proc/pressure/cpu")
NETFILTER = Path("/proc/sys/net/netfilter")
SATURATED, RELAXED = 80.0, 60.0  # percent
KIB = 1024
MICROSECOND = 1e-6
STA_UNSYNC = 0x40  # adjtimex(2)
SYSTEMCTL_SECONDS = 10.0
GETENT_SECONDS = 12.0
KNOWN_NAME = "consul.service.consul"
ORIGIN = Path(__file__).parents[2] / "bundle.json"  # records what this bundle was built for
PYTHONS = Path("/usr/bin")
PROPERTIES = ("Id", "ActiveState", "NRestarts", "Result", "MainPID", "LoadState")
INVOCATIONS = Path("/run/systemd/units")  # changes whenever a unit starts or stops
SETTLED, CACHED_SECONDS = ("active", "inactive", "failed"), 120.0


def memory() -> Memory:
    """Read memory usage and OOM kills from /proc. Raises `ValueError` if fields are missing."""
    found = _numbers(MEMORY.read_text())
    if "MemTotal" not in found or "MemAvailable" not in found:
        raise ValueError(f"{MEMORY} reports no memory")
    killed = _numbers(COUNTERS.read_text()).get("oom_kill", 0)
    return Memory(found["MemTotal"] * KIB, found["MemAvailable"] * KIB, killed)


def connections() -> Connections:
    """Read the size of the connection table; zeros while the kernel tracks none."""
    try:
        count, limit = (
            int((NETFILTER / f"nf_conntrack_{name}").read_text()) for name in ("count", "max")
        )
    except FileNotFoundError:
        return Connections(0, 0)
    return Connections(count, limit)


class CpuPressure:
    """Detects CPU saturation, with hysteresis because each change is a write to Consul."""

    def __init__(self, file: Path = PRESSURE) -> None:
        self._file = file
        self._saturated = False

    def sense(self) -> bool:
        """Return whether the CPUs are saturated, based on the last ten seconds' CPU pressure."""
        try:
            waited = float(self._file.read_text().split()[1].removeprefix("avg10="))
        except OSError:  # a kernel without pressure stall information
            waited = 100 * (os.getloadavg()[0] / (os.cpu_count() or 1) - 1)
        self._saturated = waited >= (RELAXED if self._saturated else SATURATED)
        return self._saturated


def uptime() -> float:
    """Return the seconds since the kernel booted."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


def clock() -> Clock:
    """Read the kernel's clock status without changing it. Raises `OSError`."""
    state = _Timex()
    if ctypes.CDLL(None, use_errno=True).adjtimex(ctypes.byref(state)) < 0:
        raise OSError(ctypes.get_errno(), "adjtimex")
    return Clock(not state.status & STA_UNSYNC, state.maxerror * MICROSECOND)


def units(children: Children, names: Sequence[str]) -> tuple[Unit, ...]:
    """Query systemd for the state of these units. Raises `ValueError` on failure."""
    argv = ("systemctl", "show", f"--property={','.join(PROPERTIES)}", *names)
    ended = children.run("systemctl", argv, SYSTEMCTL_SECONDS)
    if ended.code:
        raise ValueError(f"systemctl show ended with {ended.code}")
    return parse_units(ended.output)


class Systemd:
    """Caches `units` until a unit starts or stops, because each query spawns a process."""

    def __init__(self, children: Children, names: Sequence[str]) -> None:
        self._children = children
        self._names = names
        self._key: object = None
        self._units: tuple[Unit, ...] = ()

    def units(self) -> tuple[Unit, ...]:
        """Return the units' states, cached if possible. Raises like the `units` function."""
        changed = INVOCATIONS.stat().st_mtime_ns if INVOCATIONS.exists() else object()
        key = changed, time.monotonic() // CACHED_SECONDS
        if key != self._key or any(unit.state not in SETTLED for unit in self._units):
            self._units, self._key = units(self._children, self._names), key
        return self._units


def lost_python() -> str:
    """Return the Python version that Bob was built for if it is missing, else "".

    An in-place Debian upgrade removes it.
    """
    try:
        version = str(json.loads(ORIGIN.read_text())["python"])
    except (OSError, ValueError, KeyError):
        return ""
    return "" if (PYTHONS / f"python{version}").exists() else version


def names(children: Children) -> bool:
    """Return whether libc on this host resolves a Consul name that every cluster has."""
    return not children.run("names", ("getent", "hosts", KNOWN_NAME), GETENT_SECONDS).code


def parse_units(text: str) -> tuple[Unit, ...]:
    """Parse the output of `systemctl show`, which has one paragraph per unit."""
    found = []
    for paragraph in text.strip().split("\n\n"):
        values = dict(line.split("=", 1) for line in paragraph.splitlines() if "=" in line)
        if "Id" in values:
            found.append(
                Unit(
                    values["Id"].removesuffix(".service"),
                    values.get("ActiveState", ""),
                    int(values.get("NRestarts") or 0),
                    values.get("Result", ""),
                    int(values.get("MainPID") or 0),
                    values.get("LoadState") not in ("not-found", "masked"),
                )
            )
    return tuple(found)


def _numbers(text: str) -> dict[str, int]:
    rows = (line.replace(":", " ").split() for line in text.splitlines())
    return {row[0]: int(row[1]) for row in rows if len(row) >= 2 and row[1].isdigit()}


class _Timex(ctypes.Structure):
    """The leading fields of `struct timex` from adjtimex(2), padded for the rest."""

    _fields_ = (
        ("modes", ctypes.c_uint),
        ("offset", ctypes.c_long),
        ("freq", ctypes.c_long),
        ("maxerror", ctypes.c_long),
        ("esterror", ctypes.c_long),
        ("status", ctypes.c_int),
        ("rest", ctypes.c_char * 256),
    )
