"""Tunes ARP to detect a dead neighbour within 3 s, so that connecting to it fails fast.

By default the kernel considers a silent host on the same link reachable for 15 to 45 s. Until then,
clients of a dead server wait out their dial timeout. For Nomad's schedulers and clients that is 10
s, during which nothing was rescheduled after Nomad's leader died (measured). With these settings
the kernel probes after 1.5 s of silence and gives up 1.75 s later.

A NIC gets the defaults whenever it is created, at boot or when networking restarts, so the settings
are checked periodically.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import PurePosixPath

from bob.agent.machine import Machine
from bob.daemon.parts import Works, repeated
from bob.errors import BobError, Temporary
from bob.provision.agents import consul_agent
from inventory import NetworkName

SETTINGS: Mapping[str, int] = {
    "base_reachable_time_ms": 1000,  # an entry is valid for 0.5 to 1.5 times this
    "delay_first_probe_time": 1,  # seconds
    "retrans_time_ms": 250,  # interval between the three probes
}
FOLDER = PurePosixPath("/proc/sys/net/ipv4/neigh")
CONFIG_FILE = "consul.json"
SECONDS = 5.0
LOOK_SECONDS = 15.0  # each check costs 3 ms of CPU time


def works(machine: Machine) -> Works:
    """Return the worker that maintains the ARP settings."""
    # A host that rejects the settings still works, but fails over more slowly.
    return repeated("neighbours", partial(quicken, machine), LOOK_SECONDS, expected=(BobError,))


def quicken(machine: Machine) -> Sequence[str]:
    """Apply `SETTINGS` to the NICs of the cluster's networks, and return those that changed.

    If any NIC fails, raises `Temporary` after updating the rest.
    """
    done, failures = [], []
    for nic in _nics(machine):
        files = {machine.path(FOLDER / nic / name): value for name, value in SETTINGS.items()}
        first = next(iter(files))
        try:
            if first.read_text().strip() == str(files[first]):
                continue
            for file, value in reversed(files.items()):  # the first setting marks completion
                file.write_text(f"{value}\n")
        except OSError as error:
            failures.append(f"{nic}: {error}")
            continue
        # Flush existing entries, which would keep their old lifetime: up to 45 s on a freshly
        # booted host (measured).
        machine.run("ip", "neigh", "flush", "dev", nic, timeout=SECONDS)
        done.append(nic)
    if failures:
        raise Temporary("; ".join(failures))
    return done


def _nics(machine: Machine) -> Sequence[str]:
    """Return the NICs that hold the Consul agents' addresses."""
    wanted = _addresses(machine)
    answer = machine.run("ip", "-j", "-4", "address", "show", timeout=SECONDS)
    try:
        found = json.loads(answer.output) if answer.code == 0 else []
    except ValueError:
        found = []
    return [
        str(nic["ifname"])
        for nic in found
        if any(one.get("local") in wanted for one in nic.get("addr_info", ()))
    ]


def _addresses(machine: Machine) -> frozenset[str]:
    """Return the bind addresses of this node's Consul agents, one per network."""
    found = set()
    for network in NetworkName:
        path = machine.path(consul_agent(network).config_dir / CONFIG_FILE)
        try:
            found.add(str(json.loads(path.read_bytes())["bind_addr"]))
        except (OSError, ValueError, KeyError):
            continue  # a network that this cluster does not have
    return frozenset(found)
