"""Probes file system usage and disk health, with one child process per mount or disk."""

from __future__ import annotations

import json
import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from bob.machine.programs import Ended
from healthcheck.node import mounts
from healthcheck.node.children import Children
from healthcheck.node.facts import Disk, Mount, Space

STAT_SECONDS = 5.0
SMART_SECONDS = 20.0  # a sleeping disk takes 10 s to spin up
BLOCK = Path("/sys/block")
# block size, blocks, available blocks, inodes, free inodes: see stat(1), `--file-system`
STAT = ("stat", "--file-system", "--format=%S %b %a %c %d")
SMARTCTL = "smartctl"
SMART = (SMARTCTL, "--json", "--health", "--attributes")
# Exit status bits from smartctl(8): the disk is failing, and an attribute is below its threshold.
# The lower bits report problems with the call itself.
FAILING, PREFAIL = 8, 16


def spaces(children: Children) -> tuple[Space, ...]:
    """Measure all file systems concurrently, flagging any that hang."""
    found = {mount.place: mount for mount in mounts.read()}
    programs = {place: (*STAT, place) for place in found}
    ended = children.run_all(programs, STAT_SECONDS)
    return tuple(_space(mount, ended[place]) for place, mount in found.items())


def _space(mount: Mount, ended: Ended | None) -> Space:
    if ended is None:
        return Space(mount, hangs=True)
    if ended.code:  # it was unmounted meanwhile, or its server is gone
        return Space(mount)
    block, blocks, free, inodes, inodes_free = (int(word) for word in ended.output.split())
    return Space(mount, blocks * block, free * block, inodes, inodes_free)


def names() -> list[str]:
    """List the physical disks, or none if smartctl is not installed."""
    if shutil.which(SMARTCTL) is None:
        return []
    return sorted(entry.name for entry in BLOCK.iterdir() if (entry / "device").exists())


def disks(children: Children) -> tuple[Disk, ...]:
    """Return each disk's SMART health, or nothing if smartctl is not installed."""
    programs = {name: (*SMART, f"/dev/{name}") for name in names()}
    ended = children.run_all(programs, SMART_SECONDS)
    return tuple(_disk(name, ended[name]) for name in programs)


def _disk(name: str, ended: Ended | None) -> Disk:
    if ended is None:
        return Disk(name, None, "is not responding")
    try:
        return smart(name, ended.code, json.loads(ended.output))
    except ValueError:
        return Disk(name, None)


def smart(name: str, code: int, document: Mapping[str, Any]) -> Disk:
    """Interpret smartctl's exit code and output: whether the disk passed, and any problems."""
    passed = document.get("smart_status", {}).get("passed")
    log = document.get("nvme_smart_health_information_log", {})
    details = []
    if warning := log.get("critical_warning"):
        details.append(f"critical warning {warning:#04x}")
    if log.get("percentage_used", 0) >= 100:
        details.append("has reached its rated endurance")
    if code & PREFAIL:
        details.append("a SMART attribute is below its threshold")
    if code & FAILING:
        passed = False
    return Disk(name, passed, ", ".join(details))
