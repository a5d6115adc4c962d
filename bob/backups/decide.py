"""Pure backup logic: due work, health findings, and resolving user input to a backup."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from datetime import UTC
from typing import Any

from bob.backups.catalog import IMAGE, K8S, VM, Backup, Catalog
from bob.backups.records import Schedule, Status, busy, scope
from bob.backups.retention import Rules
from bob.durations import parse_at, time_zone, timestamp
from bob.errors import UsageError
from bob.operations.record import Request
from bob.state.routines import DAY, HOUR, last_due
from bob.vms.naming import free_names
from healthcheck.findings import Finding, Level

ATTEMPTS, RETRY_SECONDS = 3, HOUR
RUNS = 3  # concurrent runs per target: a run prolonged by a large VM must not delay the next
BACKUP, VM_BACKUP, COPY = "backup", "VM backup", "copy"
DRILL, RESTORE, VERIFY = "drill", "restore", "verification"
RUN = "run"
RETRIES = {
    BACKUP: "bob backups run --expiring",
    VM_BACKUP: "bob vm backup NAME",
    DRILL: "bob backups drill",
    RESTORE: "bob vm restore NAME, or bob backups drill",
    VERIFY: "bob backups verify",
    COPY: "bob backups run --target NAME",
}


def work_due(
    name: str, targets: Mapping[str, Status], held: Collection[str], now: float
) -> Iterator[Request]:
    """Yield the work that should begin on a target now."""
    status, runs = targets[name], busy(held, name, RUN)
    if status.read_only or scope(name) in held:
        return
    for time, keys in sorted(runs_due(status, now).items()):
        if scope(name, RUN, time) not in held and len(runs) < RUNS:
            yield Request("back-up", name, {"due": time, "schedules": keys})
            break
    if (source := targets.get(status.copy_of)) and not busy(held, name, COPY):
        retry = now - status.attempted >= RETRY_SECONDS
        if source.changed > status.complete and (source.changed > status.attempted or retry):
            yield Request("copy-backups", name)
    if drill_due(status, now) and not busy(held, name, DRILL):
        yield Request("drill", name)
    if (number := verification_due(status, now)) and not busy(held, name, VERIFY):
        yield Request("verify-backups", name, {"repository": number})


def runs_due(status: Status, now: float) -> dict[int, list[str]]:
    """Group the keys of the due schedules by due time; each group is one run."""
    found: dict[int, list[str]] = {}
    for key, schedule in status.schedules.items():
        if time := backup_due(schedule, now, status.zone):
            found.setdefault(time, []).append(key)
    return found


def backup_due(status: Schedule, now: float, zone: str = "") -> int | None:
    """Return the due time of the outstanding backup, if an attempt should start now."""
    if not status.period:
        return None
    time = last_due(now, status.period, status.offset, zone)
    retry = status.attempts < ATTEMPTS and now - status.attempted >= RETRY_SECONDS
    return time if status.complete < time and (status.attempted < time or retry) else None


def verification_due(status: Status, now: float) -> int | None:
    """Return the repository to verify now, if any: round-robin, spread over the period."""
    pause = status.verify_period / status.repositories
    is_time = pause and now - max(status.verify_attempted, status.since) >= pause
    return status.verified % status.repositories + 1 if is_time else None


def rules(status: Status, source: Status | None = None) -> Rules:
    """Return a target's retention rules. A copy without --keep inherits those of `source`."""
    ruling = source if source and not status.keep else status
    absent, seconds = (source or status).absent, ruling.keep_deleted
    return Rules(
        ruling.keep,
        {key: each.keep for key, each in ruling.policies.items()},
        {each for each, gone in absent.items() if 0 < seconds <= gone},
    )


def drill_due(status: Status, now: float) -> bool:
    """Return whether a drill is due.

    The first drill follows the first backup. After a failure, the next is due within a day.
    """
    pause = min(status.drill_period, DAY) if DRILL in status.errors else status.drill_period
    is_time = status.drills_left > 0 or now - status.drill_attempted >= pause
    return bool(status.period and pause and status.vms) and is_time


def drillable(catalog: Catalog) -> list[Backup]:
    """Return the newest backup of each VM without drill=off."""
    newest = (known[-1] for known in catalog.history.values() if known)
    return [each for each in newest if each.kind == VM and each.drill]


def next_drill(catalog: Catalog, status: Status) -> Backup | None:
    """Pick the next VM's backup, round-robin regardless of past results. Skip deleted VMs."""
    newest = drillable(catalog)
    schedules = {b.id: status.schedules[status.schedule_key(b.subject, b.project)] for b in newest}
    current = [each for each in newest if each.time >= schedules[each.id].complete] or newest
    return min(current, key=lambda b: (b.subject <= status.drill_subject, b.subject), default=None)


def done(history: Sequence[Backup], due: float) -> list[Backup]:
    """Return the backups that already cover a subject for the run due at `due`.

    Any backup of an image counts, since images are immutable.
    """
    return [
        each
        for each in history
        if each.kind == IMAGE
        or each.run == due
        or (each.scheduled and not each.run and each.time >= due)
    ]


def for_recovery(history: Sequence[Backup], cloud: Backup, until: float) -> list[Backup]:
    """Rank a subject's backups for a recovery from the cluster backup `cloud`, best first.

    The order is: same run, older, newer. Backups after `until` are excluded. Without `until`, and
    for an image, all backups are returned, newest first.
    """
    if not until or any(each.kind == IMAGE for each in history):
        return list(reversed(history))
    usable = [each for each in history if each.time <= until]
    later = [each for each in usable if each.id > cloud.id]
    own = in_run(usable, cloud)
    ordered = *own, *reversed([each for each in usable if each.id < cloud.id]), *later
    return list(dict.fromkeys(ordered))


def in_run(history: Sequence[Backup], cloud: Backup) -> list[Backup]:
    """Return a subject's backups from the same run as `cloud`.

    An older Bob's backups record no run and are matched by time.
    """
    if cloud.run:
        return [each for each in reversed(history) if each.run == cloud.run]
    return [b for b in history if b.scheduled and not b.run and 0 <= b.time - cloud.time < DAY][:1]


def findings(name: str, status: Status, now: float) -> Iterator[Finding]:
    """Yield a target's findings for `bob doctor` and the alerts."""
    subject = f"backups on {name}"
    for work, error in status.errors.items():
        cure = f"Fix the cause, then: {RETRIES.get(work, 'bob backups run')}"
        yield Finding(Level.WARNING, f"last {work} with {name}", f"failed: {error}", cure)
    if status.damaged:
        yield Finding(
            Level.CRITICAL,
            f"backup target {name}",
            f"{len(status.damaged)} backups are damaged",
            "bob backups ls marks them. Check the target's disks, then: bob backups repair",
        )
    if failed := sorted(status.failed_drills.values()):
        yield Finding(
            Level.WARNING,
            f"failed drills with {name}",
            "; ".join(failed[:5]),
            "Fix the cause, then: bob backups drill VM. Or give the VM the property drill=off.",
        )
    if status.zone and time_zone(status.zone) is UTC:
        what = f"the leader does not know the time zone {status.zone}, so they follow UTC"
        yield Finding(Level.WARNING, subject, what, "Install tzdata on the servers.")
    if not status.takes_backups:
        return
    for policy in status.policies.values():
        own = f"backups of {policy.name} on {name}"
        if policy.error:
            cure = f"Fix the cause, then: {RETRIES[BACKUP]}"
            yield Finding(Level.WARNING, own, f"failed: {policy.error}", cure)
        else:
            yield from _missed(own, policy, now)
    if not status.period:
        yield Finding(Level.NOTE, subject, "there is no schedule", "bob backups schedule daily")
        return
    yield from _missed(subject, status, now)
    drill, what = status.drill, ""
    if not drill and status.vms:
        what = "no backup was ever test-restored"
    elif drill and status.vms and 0 < 2 * status.drill_period < now - drill.time:
        what = f"the last test restore is from {timestamp(drill.time)}"
    if what and DRILL not in status.errors:
        level = Level.WARNING if now - status.since > 2 * DAY else Level.NOTE
        yield Finding(level, f"drills with {name}", what, "Run one: bob backups drill")


def _missed(subject: str, schedule: Schedule, now: float) -> Iterator[Finding]:
    period, complete = schedule.period, schedule.complete
    if period and now - (complete or schedule.since) > period + min(period, DAY):
        last = f"is from {timestamp(complete)}" if complete else "does not exist"
        yield Finding(Level.WARNING, subject, f"the last complete one {last}", "See: bob op ls")


def copy_findings(name: str, targets: Mapping[str, Status]) -> Iterator[Finding]:
    """Report a copy whose source is missing, or that lags by over a period plus two days."""
    status, subject = targets[name], f"copies on {name}"
    if not status.copy_of:
        return
    if not (source := targets.get(status.copy_of)):
        cure = f"Add {status.copy_of} again, or: bob backups target rm {name}"
        yield Finding(Level.WARNING, subject, f"there is no target {status.copy_of}", cure)
    elif source.changed - (status.complete or status.since) > source.period + 2 * DAY:
        yield Finding(Level.WARNING, subject, f"they lag behind {status.copy_of}", "See: bob op ls")


parse_time = parse_at  # released under this module


def named(backups: Sequence[Backup], name: str) -> list[Backup]:
    """Return the backups matching a name or id, oldest first, or raise `UsageError`."""
    subjects = {each.subject for each in backups if name in (each.name, each.subject)}
    if found := [each for each in backups if each.subject in subjects or each.id == name]:
        return sorted(found, key=lambda each: each.id)
    raise UsageError(f"there is no backup of {name!r}", cure="See: bob backups ls")


def to_remove(backups: Sequence[Backup], names: Sequence[str], *, whole_runs: bool) -> list[Backup]:
    """Resolve names or ids to the backups to remove. Raises `UsageError`.

    `whole_runs` adds the rest of their runs, except image backups, which later runs need.
    """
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


def choose(backups: Sequence[Backup], name: str, at: str, now: float, zone: str = "") -> Backup:
    """Return the backup with id `at`, or the newest up to time `at`. Raises `UsageError`."""
    found, cure = named(backups, name), f"See: bob backups ls {name}"
    if exact := [each for each in found if each.id == at]:
        return exact[0]
    if len({(each.kind, each.project) for each in found}) > 1:
        raise UsageError(f"the name {name} is ambiguous: give a backup's id", cure=cure)
    until = parse_at(at, now, zone)
    if earlier := [each for each in found if each.time <= until]:
        return earlier[-1]
    raise UsageError(f"the oldest backup of {name} is from {timestamp(found[0].time)}", cure=cure)


def restoring(backup: Backup, existing: Mapping[str, str], name: str, new: str) -> dict[str, Any]:
    """Build the `restore-vm` parameters. `existing` maps VM ids to names. Raises `UsageError`."""
    params: dict[str, Any] = {"backup": backup.id, "subject": backup.subject}
    if new:
        return params | {"name": free_names(new, 1, {*existing.values()})[0], "successor": False}
    now = existing.get(backup.subject)
    was = name if now else backup.name
    if now != was and was in existing.values():
        cure = "Restore it under a new name: --as NEW"
        raise UsageError(f"this backup is not of the VM that is named {was} now", cure=cure)
    return params | ({"in_place": True} if now else {"name": backup.name, "successor": True})


def restore_request(
    target: str, backup: Backup, existing: Mapping[str, str], name: str, new: str, disk: str = ""
) -> Request:
    """Build the request to restore a backup, or one `disk` of a VM backup. See `restoring`."""
    if backup.kind == K8S:
        if new:
            raise UsageError("a Kubernetes cluster is restored under its own name")
        return Request("restore-k8s", target, {"backup": backup.id, "subject": backup.subject})
    if backup.kind != VM or (disk and new):
        params = {"backup": backup.id, "name": new or backup.name}
        return Request(
            "restore-volume", target, params | ({"disk": disk} if backup.kind == VM else {})
        )
    found = restoring(backup, existing, name, new)
    if disk and "in_place" not in found:
        cure = "Restore the disk as a volume: --as NAME"
        raise UsageError(f"{backup.name} has been deleted", cure=cure)
    return Request("restore-vm", target, found | ({"disk": disk} if disk else {}))
