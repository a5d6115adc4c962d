"""The checks and their results."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum


class Check(StrEnum):
    """The checks of `bob verify`, in the order in which they run."""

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
    """A check's outcome. `SKIP` means that it does not apply or a prerequisite is missing."""

    PASS = "pass"  # noqa: S105
    FAIL = "fail"
    SKIP = "skip"


@dataclass(frozen=True)
class Result:
    """One result of a check. `subject` is a host, a network or a target; empty for all."""

    check: Check
    subject: str
    status: Status
    detail: str
    fix: str = ""
