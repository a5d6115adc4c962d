"""Placement in repositories, schedules of VMs and projects, and work that runs side by side."""

import io
import json
import threading
from collections import Counter, defaultdict
from datetime import UTC, datetime

import pytest
from ulid import ULID

from bob.backups import decide, placement, pool, restic, retention
from bob.backups.catalog import Backup, Catalog
from bob.backups.records import Status
from bob.backups.schedule import Change, changed, with_policy
from bob.clients.http import Unreachable
from bob.errors import LockLost, Permanent, UsageError
from bob.state.routines import DAY, HOUR, WEEK, in_zone, last_due
from tests.fakes.sim_clock import SimClock
from tests.unit.backups.histories import START, add

TB, BERLIN = 10**12, "Europe/Berlin"


def nights(loads, newest, days):
    """Back up 200 VMs of 100 GB each night; return the TB of each night's full backups."""
    began, full = dict.fromkeys(newest, START), []
    for now in (START + day * DAY for day in days):
        full.append(0)
        for vm in map(str, range(200)):
            last = newest.get(vm)
            place = placement.choose(loads, last, TB // 10, now)
            moved = not last or last.repository != place.number
            if moved or (place.full_day and retention.is_new_month(began[vm], now, place.full_day)):
                began[vm], full[-1] = now, full[-1] + 1
            loads[place.number][vm] = TB // 10
            ident = str(ULID.from_timestamp(now))
            newest[vm] = Backup(id=ident, kind="vm", subject=vm, name=vm, repository=place.number)
    return [each / 10 for each in full]


def test_twenty_terabytes_get_small_repositories_and_their_full_backups_on_twenty_days():
    loads, newest = defaultdict(dict), {}
    full = nights(loads, newest, range(59))

    assert {sum(each.values()) for each in loads.values()} == {TB}
    assert (full[0], max(full[1:]), sum(full[31:])) == (20, 1, 20)


def test_the_one_repository_of_an_older_bob_is_emptied_over_a_month():
    loads = defaultdict(dict, {1: dict.fromkeys(map(str, range(200)), TB // 10)})
    ident = str(ULID.from_timestamp(START + 19 * DAY))
    newest = {vm: Backup(id=ident, kind="vm", subject=vm, name=vm) for vm in loads[1]}
    full = nights(loads, newest, range(20, 52))

    assert max(full) <= 3
    assert max(Counter(each.repository for each in newest.values()).values()) == 10
    assert all(each.repository > 1 for each in newest.values())


def test_a_vm_that_is_larger_than_a_repository_has_one_for_itself():
    last = Backup(
        id=str(ULID.from_timestamp(START)), kind="vm", subject="a", name="a", repository=2
    )

    assert placement.choose({1: {"b": 1}}, None, 5 * TB, START).number == 2
    assert placement.choose({2: {"a": 5 * TB}}, last, 5 * TB, START + 99 * DAY).number == 2


@pytest.mark.parametrize("piece", [1, 7, 2**16])
def test_a_listing_is_parsed_in_pieces(piece, monkeypatch):
    monkeypatch.setattr(restic, "PIECE", piece)
    found = [{"paths": ['/a}{"'], "summary": {"n": n}} for n in range(3)]

    for listed in (found, [], None):
        assert [*restic.objects_in(io.StringIO(json.dumps(listed) + "\n"))] == (listed or [])
    with pytest.raises(restic.TargetFault):
        list(restic.objects_in(io.StringIO(json.dumps(found)[:-9])))


def test_a_failure_or_a_long_backup_holds_up_no_other():
    others_done = threading.Event()

    def work(item):
        if item == 0:
            assert others_done.wait(60)
        elif item == 1:
            raise Permanent("broken")
        elif item == 9:
            others_done.set()

    assert [(item, str(error)) for item, error in pool.each(work, range(10), 2)] == [(1, "broken")]


@pytest.mark.parametrize(("outage", "failed"), [(100, ["broken"]), (HOUR, ["broken", "vm"])])
def test_a_run_outlasts_a_failover_but_not_an_outage(outage, failed):
    clock, tries = SimClock(), Counter()
    clock.sleep = clock.advance
    began = clock.now()

    def work(item):
        tries[item] += 1
        if item == "broken":
            raise Permanent("broken")
        if item == "vm" and clock.now() < began + outage:
            raise Unreachable("503", sent=True)

    found = pool.through_failover(work, ["vm", "broken", "image"], 2, clock)

    assert [item for item, _ in found] == failed
    assert tries["broken"] == tries["image"] == 1
    assert clock.now() - began <= pool.FAILOVER_SECONDS + pool.RETRY_SECONDS


def test_nothing_begins_after_the_lead_is_lost():
    begun = []

    def work(item):
        begun.append(item)
        raise LockLost("another agent leads")

    with pytest.raises(LockLost):
        pool.each(work, range(10), 1)
    assert begun == [0]


def scheduled(**policies):
    status = Status()
    status = status.model_copy(update=changed(status, Change(DAY), START - DAY))
    for key, change in policies.items():
        status = status.model_copy(
            update={"policies": with_policy(status, key, key, change, START)}
        )
    return status


def due(status, now, *held, **others):
    found = decide.work_due(
        "nas", {"nas": status, **others}, [f"backups/nas{e}" for e in held], now
    )
    return {each.kind: each.params for each in found}


def test_a_run_that_lasts_days_holds_up_neither_the_next_nor_drills():
    status = scheduled().model_copy(update={"vms": 1, "attempted": START, "attempts": 1})
    long = f"/run/{START:.0f}"

    assert due(status, START + 2 * HOUR, long) == {"drill": {}}
    assert due(status, START + DAY, long, "/drill") == {
        "back-up": {"due": START + DAY, "schedules": [""]}
    }
    assert due(status, START + DAY, long, "/run/1", "/run/2", "/drill") == {}
    assert due(status, START + DAY, "") == {}


def test_schedules_that_are_due_together_share_a_run():
    status = scheduled(db=Change(HOUR), lab=Change(WEEK, at="thu 2:00"), idle=Change(0))

    assert decide.runs_due(status, START) == {START: ["", "db", "lab"]}
    assert decide.runs_due(status, START + HOUR)[START + HOUR] == ["db"]
    assert [status.schedule_key(*each) for each in (("db", "lab"), ("x", "lab"), ("x", "y"))] == [
        "db", "lab", "",
    ]  # fmt: skip
    assert "db" not in with_policy(status, "db", "", None, START)
    with pytest.raises(UsageError, match="only with --keep and --at"):
        scheduled(db=Change(HOUR, limit=5))
    late = decide.findings("nas", status, START + 3 * HOUR)
    assert [each.subject for each in late if each.bad] == ["backups of db on nas"]


def test_a_vm_and_a_project_keep_by_their_own_rules():
    catalog = Catalog()
    for day in range(10):
        for subject, project in (("db", "lab"), ("test", "lab"), ("web", "shop")):
            add(catalog, day, subject, project=project)
    rules = decide.rules(scheduled(db=Change(DAY, "5d"), lab=Change(DAY, "2d")))
    calendar = retention.Calendar(catalog.backups)

    left = {
        key: 10 - len(rules.expired(calendar, each, ())) for key, each in catalog.history.items()
    }
    assert left == {"db": 5, "test": 2, "web": 8}


def test_verification_takes_one_repository_at_a_time():
    status = scheduled().model_copy(update={"period": 0, "repositories": 10, "verified": 10})

    assert due(status, START + DAY) == {}
    assert due(status, START + 2 * DAY) == {"verify-backups": {"repository": 1}}
    assert changed(Status(url="s3://host/bucket"), Change(DAY), 0)["verify_period"] == 0
    assert changed(Status(keep={"d": 1}), Change(DAY), 0)["verify_period"] == 0


def test_a_copy_follows_each_backup_and_its_lag_is_reported():
    copy, source = Status(copy_of="main", complete=START, attempted=START), Status(changed=START)
    later = source.model_copy(update={"changed": START + 3 * DAY})
    failed = copy.model_copy(update={"attempted": START + 3 * DAY})

    assert due(copy, START + 1, main=source) == due(failed, failed.attempted + 1, main=later) == {}
    assert (
        due(copy, 0, main=later) == due(failed, START + 4 * DAY, main=later) == {"copy-backups": {}}
    )
    assert "lag" in next(decide.copy_findings("nas", {"nas": copy, "main": later})).what
    assert "no target main" in next(decide.copy_findings("nas", {"nas": copy})).what


@pytest.mark.parametrize("offset", [2 * HOUR + 1800, 23 * HOUR, 0])
def test_each_local_day_of_a_year_has_one_run(offset):
    first = datetime(2026, 1, 1, tzinfo=UTC).timestamp()
    moments = [first + step * 1200 for step in range(365 * 72)]
    times = [last_due(now, DAY, offset, BERLIN) for now in moments]
    days = [retention.period("d", each, BERLIN) for each in sorted({*times})]

    assert times == sorted(times)
    assert all(0 <= now - each < DAY + HOUR for now, each in zip(moments, times, strict=True))
    assert len(days) == len({*days}) >= 365


def test_times_are_read_and_shown_in_the_zone():
    summer = datetime(2026, 7, 1, 10, tzinfo=UTC).timestamp()

    assert in_zone(summer, BERLIN) == "2026-07-01 12:00:00+02:00"
    for text in ("2026-07-01 12:00:00", "2026-07-01 10:00:00 UTC", in_zone(summer, BERLIN)):
        assert int(decide.parse_time(text, 0, BERLIN)) == summer
    for wrong in ("Berlin", "../../etc/passwd", "Europe", "\0"):
        with pytest.raises(UsageError, match="not a time zone"):
            changed(Status(), Change(DAY, zone=wrong), 0)
