"""When backups and drills are due, and what is wrong with them. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import Any

from bob.backups.catalog import IMAGE, VM, Backup, Catalog
from bob.backups.records import Status
from bob.cloud.launch import free_names
from bob.durations import parse_seconds, timestamp
from bob.errors import UsageError
from bob.state.routines import DAY, HOUR, last_due
from healthcheck.findings import Finding, Level

ATTEMPTS, RETRY_SECONDS = 3, HOUR
BACKUP, VM_BACKUP = "backup", "VM backup"
DRILL, RESTORE, VERIFY = "drill", "restore", "verification"
RETRIES = {
    BACKUP: "bob backups run --expiring", VM_BACKUP: "bob vm backup NAME",
    DRILL: "bob backups drill", RESTORE: "bob vm restore NAME, or bob backups drill",
    VERIFY: "bob backups verify",
}  # fmt: skip


def backup_due(status: Status, now: float) -> int | None:
    """The scheduled time that has no complete backup yet, if one should start now."""
    if not status.period or status.complete >= (due := last_due(now, status.period, status.offset)):
        return None
    retry = status.attempts < ATTEMPTS and now - status.attempted >= RETRY_SECONDS
    return due if status.attempted < due or retry else None


def drill_due(status: Status, now: float) -> bool:
    """The first one follows the first backup. After a failure, the next comes within a day."""
    pause = min(status.drill_period, DAY) if DRILL in status.errors else status.drill_period
    is_time = status.drills_left > 0 or now - status.drill_attempted >= pause
    return bool(status.period and pause and status.vms) and is_time


def drillable(catalog: Catalog) -> list[Backup]:
    """The newest backup of each VM without drill=off."""
    newest = (known[-1] for known in catalog.history.values() if known)
    return [each for each in newest if each.kind == VM and each.drill]


def next_drill(catalog: Catalog, status: Status) -> Backup | None:
    """Take the VMs in turn, whether or not their drills succeed. Deleted ones get none."""
    newest = drillable(catalog)
    current = [each for each in newest if each.time >= status.complete] or newest
    return min(current, key=lambda b: (b.subject <= status.drill_subject, b.subject), default=None)


def done(history: Sequence[Backup], due: float) -> list[Backup]:
    """The backups that spare a subject the run due then. An image never changes."""
    return [
        each for each in history
        if each.kind == IMAGE or each.run == due
        or (each.scheduled and not each.run and each.time >= due)
    ]  # fmt: skip


def for_recovery(history: Sequence[Backup], cloud: Backup, until: float) -> list[Backup]:
    """A subject's backups that go with the cloud's backup `cloud`, the best first.

    That of the same run comes before older ones, and those before later ones. None is from after
    `until`. Without an `until`, the newest is the best.
    """
    if not until or any(each.kind == IMAGE for each in history):
        return list(reversed(history))
    usable = [each for each in history if each.time <= until]
    later = [each for each in usable if each.id > cloud.id]
    own = in_run(usable, cloud)
    ordered = *own, *reversed([each for each in usable if each.id < cloud.id]), *later
    return list(dict.fromkeys(ordered))


def in_run(history: Sequence[Backup], cloud: Backup) -> list[Backup]:
    """A subject's backups from the run of `cloud`. An older Bob's run is known only by its time."""
    if cloud.run:
        return [each for each in reversed(history) if each.run == cloud.run]
    return [b for b in history if b.scheduled and not b.run and 0 <= b.time - cloud.time < DAY][:1]


def findings(name: str, status: Status, now: float) -> Iterator[Finding]:
    """For `bob doctor` and the alerts."""
    subject = f"backups on {name}"
    for work, error in status.errors.items():
        cure = f"Fix the cause, then: {RETRIES.get(work, 'bob backups run')}"
        yield Finding(Level.WARNING, f"last {work} with {name}", f"failed: {error}", cure)
    if status.damaged:
        yield Finding(
            Level.CRITICAL, f"backup target {name}", f"{len(status.damaged)} backups are damaged",
            "bob backups ls marks them. Check the target's disks, then: bob backups repair",
        )  # fmt: skip
    if failed := sorted(status.failed_drills.values()):
        yield Finding(
            Level.WARNING, f"failed drills with {name}", "; ".join(failed[:5]),
            "Fix the cause, then: bob backups drill VM. Or give the VM the property drill=off.",
        )  # fmt: skip
    if not status.period:
        yield Finding(Level.NOTE, subject, "there is no schedule", "bob backups schedule daily")
        return
    if now - (status.complete or status.since) > status.period + min(status.period, DAY):
        last = f"is from {timestamp(status.complete)}" if status.complete else "does not exist"
        yield Finding(Level.WARNING, subject, f"the last complete one {last}", "See: bob op ls")
    drill, what = status.drill, ""
    if not drill and status.vms:
        what = "no backup was ever test-restored"
    elif drill and status.vms and 0 < 2 * status.drill_period < now - drill.time:
        what = f"the last test restore is from {timestamp(drill.time)}"
    if what and DRILL not in status.errors:
        level = Level.WARNING if now - status.since > 2 * DAY else Level.NOTE
        yield Finding(level, f"drills with {name}", what, "Run one: bob backups drill")


def parse_time(text: str, now: float) -> float:
    """The end of a day, minute or second in UTC, or a time like "2d" ago. Raises `UsageError`."""
    if not text:
        return float("inf")
    if text[-1] in "smhd" and text[:-1].isdigit():
        return now - parse_seconds(text, "--at", "36500d")
    try:
        moment = datetime.fromisoformat(text := text.removesuffix(" UTC"))
        span = DAY if len(text) <= len("2026-01-31") else 1 if text[16:17] == ":" else 60
        end = moment.replace(tzinfo=moment.tzinfo or UTC) + timedelta(seconds=span - 0.0005)
    except (ValueError, OverflowError):
        cure = "Write it like 2026-01-31, '2026-01-31 14:30' (UTC) or 2d, or give a backup's id."
        raise UsageError(f"--at {text!r} is not a time", cure=cure) from None
    return end.timestamp()


def named(backups: Sequence[Backup], name: str) -> list[Backup]:
    """The backups of a name or id, oldest first. Raises `UsageError` if there are none."""
    subjects = {each.subject for each in backups if name in (each.name, each.subject)}
    if found := [each for each in backups if each.subject in subjects or each.id == name]:
        return sorted(found, key=lambda each: each.id)
    raise UsageError(f"there is no backup of {name!r}", cure="See: bob backups ls")


def to_remove(backups: Sequence[Backup], names: Sequence[str], *, whole_runs: bool) -> list[Backup]:
    """The backups of these names or ids. Later runs need an image's. Raises `UsageError`."""
    found = []
    for name in names:
        found += (own := named(backups, name))
        if len(subjects := {each.subject for each in own}) != 1:
            cure = f"Give one of these ids: {', '.join(sorted(subjects))}"
            raise UsageError(f"the name {name!r} is ambiguous", cure=cure)
    if whole_runs and not {*names} <= {each.id for each in found}:
        raise UsageError("--run takes the ids of backups", cure="See: bob backups ls NAME")
    runs = {each.run for each in found if each.run and whole_runs}
    return [*dict.fromkeys([*found, *(b for b in backups if b.run in runs and b.kind != IMAGE)])]


def choose(backups: Sequence[Backup], name: str, at: str, now: float) -> Backup:
    """The newest one up to a time, or the one with the id `at`. Raises `UsageError`."""
    found, cure = named(backups, name), f"See: bob backups ls {name}"
    if exact := [each for each in found if each.id == at]:
        return exact[0]
    if len({(each.kind, each.project) for each in found}) > 1:
        raise UsageError(f"the name {name} is ambiguous: give a backup's id", cure=cure)
    until = parse_time(at, now)
    if earlier := [each for each in found if each.time <= until]:
        return earlier[-1]
    raise UsageError(f"the oldest backup of {name} is from {timestamp(found[0].time)}", cure=cure)


def restoring(backup: Backup, existing: Mapping[str, str], name: str, new: str) -> dict[str, Any]:
    """The parameters of `restore-vm`. `existing` has the VMs' names by id. Raises `UsageError`."""
    params: dict[str, Any] = {"backup": backup.id, "subject": backup.subject}
    if new:
        return params | {"name": free_names(new, 1, {*existing.values()})[0], "successor": False}
    now = existing.get(backup.subject)
    was = name if now else backup.name
    if now != was and was in existing.values():
        cure = "Restore it under a new name: --as NEW"
        raise UsageError(f"this backup is not of the VM that is named {was} now", cure=cure)
    return params | ({"in_place": True} if now else {"name": backup.name, "successor": True})
