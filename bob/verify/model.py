"""The checks and their results."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum


class Check(StrEnum):
    """In the order in which they run."""

    KVM = "kvm"
    CLOCK = "clock"
    DISK = "disk"
    NETWORK = "network"
    WATCHDOG = "watchdog"
    BMC = "bmc"
    ALERT = "alert"
    VM = "vm"
    MIGRATION = "migration"
    RESTORE = "restore"


class Status(StrEnum):
    """`SKIP`: the site has no such thing, or something else has to work first."""

    PASS = "pass"  # noqa: S105
    FAIL = "fail"
    SKIP = "skip"


@dataclass(frozen=True)
class Result:
    """`subject` is a host, a network or a target; empty for all."""

    check: Check
    subject: str
    status: Status
    detail: str
    fix: str = ""
