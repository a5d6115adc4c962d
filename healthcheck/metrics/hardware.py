"""SMART attributes and IPMI sensors."""

from __future__ import annotations

import json
import shutil
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from healthcheck.node import disks
from healthcheck.node.children import Children
from sidecars.runtime.influx import Metric

BMC = Path("/dev/ipmi0")
SENSORS = ("-c", "sdr", "list", "full")
IPMI_SECONDS = 60.0
ATA_ATTRIBUTES = {5: "reallocated_sectors", 197: "pending_sectors"}


def smart(children: Children) -> Iterator[Metric]:
    """Yield each disk's SMART metrics, without waking disks in standby."""
    programs = {name: (*disks.SMART, "--nocheck=standby", f"/dev/{name}") for name in disks.names()}
    for name, ended in children.run_all(programs, disks.SMART_SECONDS).items():
        with suppress(ValueError):
            yield parse_smart(name, json.loads(ended.output if ended else ""))


def parse_smart(disk: str, document: Mapping[str, Any]) -> Metric:
    """Parse the output of `smartctl --json`."""
    nvme = document.get("nvme_smart_health_information_log", {})
    fields = {
        "passed": document.get("smart_status", {}).get("passed"),
        "temperature": document.get("temperature", {}).get("current"),
        "power_on_hours": document.get("power_on_time", {}).get("hours"),
        "wear_percent": nvme.get("percentage_used"),
        "media_errors": nvme.get("media_errors"),
    }
    for attribute in document.get("ata_smart_attributes", {}).get("table", ()):
        if name := ATA_ATTRIBUTES.get(attribute["id"]):
            fields[name] = attribute["raw"]["value"]
    return Metric("smart", {k: v for k, v in fields.items() if v is not None}, {"disk": disk})


def ipmi(children: Children) -> Iterator[Metric]:
    """Yield the IPMI sensor readings.

    They are read in-band, which needs no credentials and uses none of the sessions needed for
    fencing.
    """
    if BMC.exists() and shutil.which("ipmitool"):
        yield from parse_sensors(children.run("ipmi", ("ipmitool", *SENSORS), IPMI_SECONDS).output)


def parse_sensors(output: str) -> Iterator[Metric]:
    """Parse the numeric readings from ipmitool. Duplicate sensor names get a number."""
    seen: Counter[str] = Counter()
    for line in output.splitlines():
        with suppress(ValueError):
            name, value, unit, state = line.rsplit(",", 3)
            seen[name] += 1
            tags = {"sensor": name if seen[name] == 1 else f"{name} {seen[name]}", "unit": unit}
            yield Metric("ipmi", {"value": float(value), "ok": state == "ok"}, tags)
