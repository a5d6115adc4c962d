"""Retention and recovery by run, schedules, and drills."""

from functools import cache

import pytest

from bob.backups import decide, recovery, retention
from bob.backups.catalog import Catalog
from bob.backups.records import Status
from bob.backups.schedule import Change, changed
from bob.errors import UsageError
from bob.state.routines import DAY, HOUR, WEEK, describe
from tests.unit.backups.histories import KEEP, START, add, expire

LATE = 21.5 / 24  # 23:30


def night(catalog, day, *, by_run=True, **more):
    """A run that lasts past midnight."""
    more |= {"run": START + day * DAY} if by_run else {}
    cloud = add(catalog, day + 0.001, "cloud", kind="cloud", **more)
    add(catalog, day + 0.01, "early", **more)
    add(catalog, day + 0.04, "late", **more)
    return cloud


@cache
def nights(count, by_run=True):
    catalog = Catalog()
    for day in range(count):
        night(catalog, day + LATE, by_run=by_run)
        expire(catalog)
    return catalog


def recovered(catalog, at, subject):
    cloud = decide.choose(catalog.history["cloud"], "cloud", at, 0.0)
    until = recovery.limit(catalog, cloud, at, 0.0)
    return cloud, next(iter(decide.for_recovery(catalog.history[subject], cloud, until)), None)


def test_two_years_of_runs_are_kept_whole():
    catalog = nights(730)
    runs = {subject: [b.run for b in known] for subject, known in catalog.history.items()}

    assert runs["cloud"] == runs["early"] == runs["late"]
    assert len({retention.period("m", each) for each in runs["cloud"]}) == 12
    assert len(runs["cloud"]) <= sum(KEEP.values())
    for cloud in catalog.history["cloud"]:
        assert recovered(catalog, cloud.id, "late")[1].run == cloud.run


@pytest.mark.parametrize("by_run", [True, False], ids=["new", "of an older Bob"])
def test_a_recovery_takes_no_disk_from_after_its_time(by_run):
    catalog = nights(200, by_run)
    for day in range(1, 200):
        at = retention.period("d", START + day * DAY)
        at = f"{at[:4]}-{at[4:6]}-{at[6:]}"
        assert recovered(catalog, at, "late")[1].time <= decide.parse_time(at, 0.0)
    cloud, disk = recovered(catalog, "2026-03-15", "late")
    assert abs(disk.time - cloud.time) < (HOUR if by_run else DAY)


def test_a_recovery_prefers_its_run_to_a_later_manual_backup():
    catalog = Catalog()
    night(catalog, 0)
    manual = add(catalog, 5, "late", scheduled=False)
    night(catalog, 31)

    assert recovered(catalog, "2026-01-20", "late")[1].run == START
    catalog.history["late"].pop(0)
    assert recovered(catalog, "2026-01-20", "late")[1] == manual
    assert recovered(catalog, "2026-01-03", "late")[1] is None
    assert recovered(catalog, "", "late")[1] == catalog.newest("late")


def test_a_marked_backup_does_not_expire_early():
    catalog = Catalog()
    marked, successor = add(catalog, 0), add(catalog, 1)
    for day in range(2, 100):
        add(catalog, day)
        expire(catalog, damaged={marked.id})

    assert catalog.history["web"][:2] == [marked, successor]


def test_a_manual_run_stays_until_it_is_removed_as_a_whole():
    catalog = Catalog()
    night(catalog, 0)
    manual = night(catalog, 0.5, scheduled=False)
    add(catalog, 0.6, "debian", kind="image", run=manual.run)
    for day in range(1, 60):
        night(catalog, day)
        expire(catalog)

    whole = decide.to_remove(catalog.backups, [manual.id], whole_runs=True)
    assert {(each.subject, each.run) for each in whole} == {
        (each, manual.run) for each in ("cloud", "early", "late")
    }
    with pytest.raises(UsageError, match="takes the ids"):
        decide.to_remove(catalog.backups, ["late"], whole_runs=True)


def test_a_retry_repeats_only_what_its_run_lacks():
    catalog = Catalog()
    own, _ = add(catalog, 0.1, run=START), add(catalog, 0.2, scheduled=False)

    assert decide.done(catalog.history["web"], START) == [own]
    assert decide.done(catalog.history["web"], START + 1) == []


def test_what_is_deleted_expires_by_counted_runs_and_only_on_request():
    catalog, absent = Catalog(), {}
    gone, manual = add(catalog, 0, "gone"), add(catalog, 0.1, "gone", scheduled=False)
    for day in range(1, 4):
        add(catalog, day)
        absent = retention.absences(absent, catalog.history, {"web"}, DAY)

    assert (absent, expire(catalog)) == ({"gone": 2 * DAY}, [])
    assert retention.absences(absent, catalog.history, {"web", "gone"}, DAY) == {}
    assert (expire(catalog, deleted={"gone"}), catalog.history["gone"]) == ([gone], [manual])


def scheduled(*changes, status=None):
    status = status or Status()
    for each in changes:
        status = status.model_copy(update=changed(status, each, START))
    return status


@pytest.mark.parametrize("between", [0, HOUR, WEEK])
@pytest.mark.parametrize(
    "first", [scheduled(Change(DAY, at="23:30")), Status(period=DAY, offset=23 * HOUR + 1800)]
)
def test_the_time_outlasts_a_change_of_period(first, between):
    status = scheduled(Change(between), Change(DAY), status=first)

    assert describe(status.period, status.offset) == "every day at 23:30 UTC"


def test_options_that_are_not_given_stay():
    first = Change(WEEK, "3m", "tue 4:00", 7, 0, 5, "90d")

    assert scheduled(first, Change(0), Change(WEEK)) == scheduled(first)
    assert scheduled(first, Change(WEEK, keep_deleted="forever")).keep_deleted == 0
    assert describe(WEEK, scheduled(Change(WEEK)).offset) == "every Sunday at 02:00 UTC"


def test_an_hourly_schedule_keeps_hours():
    catalog = Catalog()
    for hour in range(18):
        add(catalog, hour / 24)

    assert expire(catalog, scheduled(Change(DAY), Change(HOUR)).keep) == []
    assert scheduled(Change(HOUR, keep="2d"), Change(HOUR)).keep == {"d": 2}


def test_drills_take_turns_and_a_failure_is_reported_for_its_vm():
    catalog, status, turns = Catalog(), Status(period=DAY, drill_period=WEEK, vms=2), []
    for each in "abc":
        add(catalog, 0, each, drill=each != "b")
    for _ in range(3):
        turns.append(decide.next_drill(catalog, status).subject)
        status = status.model_copy(update={"drill_subject": turns[-1], "drill_attempted": START})

    assert turns == ["a", "c", "a"]
    assert not decide.drill_due(status, START + 1)
    assert decide.drill_due(status.model_copy(update={"drills_left": 1}), START + 1)
    failed = status.model_copy(update={"failed_drills": {"a": "a: it asks for a passphrase"}})
    assert any(f.bad and "passphrase" in f.what for f in decide.findings("nas", failed, 0.0))
