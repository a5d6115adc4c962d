"""Retention, the schedule, findings, and what operators type."""

from __future__ import annotations

from datetime import UTC, datetime

import pytest
from hypothesis import given
from hypothesis import strategies as st

from bob.backups import decide, files, retention, target
from bob.backups.catalog import Catalog
from bob.backups.processes import paced
from bob.backups.records import Drill, Status
from bob.commands._backup_targets import recovery_key
from bob.errors import Permanent, UsageError
from bob.state.routines import DAY, HOUR, WEEK, describe, last_due, parse_offset
from bob.waiting import Clock
from tests.unit.backups.histories import START, add, expire

DAILY = Status(period=DAY, offset=2 * HOUR, since=START, drill_period=WEEK)


def test_a_year_of_daily_backups_keeps_few_streams():
    catalog = Catalog()
    for day in range(365):
        add(catalog, day)
        expire(catalog)
    days = [retention.period("d", each.time)[4:] for each in catalog.backups]
    assert days == [f"{m:02}01" for m in range(1, 13)] + [
        f"12{d:02}" for d in (7, 14, 21, *range(25, 32))
    ]
    assert len(catalog.streams) == 11 + 31


@given(
    st.lists(st.tuples(st.floats(0.01, 40), st.sampled_from("ab"), st.booleans(), st.booleans()))
)
def test_manual_backups_and_the_last_good_one_stay_restorable(events):
    catalog, day, damaged, needed = Catalog(), 0.0, set(), {}
    for pause, subject, scheduled, rots in events:
        backup = add(catalog, day := day + pause, subject, scheduled=scheduled)
        damaged |= {backup.id} if rots else set()
        needed |= ({} if rots else {subject: backup}) | ({} if scheduled else {backup.id: backup})
        expire(catalog, {"d": 1}, damaged)
        assert set(needed.values()) <= set(catalog.backups)
        assert all(map(catalog.is_complete, catalog.backups))


def test_a_clock_that_jumps_and_a_missing_policy_expire_nothing():
    catalog = Catalog()
    for day in (0, 1, 2, 9000):
        add(catalog, day)
    assert expire(catalog) == expire(catalog, {}) == []


def test_a_manifest_of_a_newer_format_stops_everything():
    with pytest.raises(Permanent, match="newer Bob"):
        Catalog([{"id": "1", "paths": ["/vm.json"], "tags": ['manifest={"format":2}']}])


@pytest.mark.parametrize(
    ("fields", "hours", "due"),
    [
        ({}, 5, START),
        ({"complete": START}, 23, None),
        ({"complete": START}, 24 * 9 + 1, START + 9 * DAY),
        ({"attempted": START, "attempts": 1}, 0.5, None),
        ({"attempted": START, "attempts": 1}, 1, START),
        ({"attempted": START, "attempts": 3}, 9, None),
        ({"attempted": START, "attempts": 3}, 24, START + DAY),
        ({"period": 0}, 5, None),
    ],
)
def test_the_schedule(fields, hours, due):
    assert decide.backup_due(DAILY.model_copy(update=fields), START + hours * HOUR) == due


@pytest.mark.parametrize(
    ("fields", "days", "words"),
    [
        ({"complete": START, "vms": 1}, 1.5, []),
        ({}, 3, ["does not exist"]),
        ({"complete": START, "vms": 1}, 3, ["is from 2026-01-01", "ever test-restored"]),
        ({"errors": {"run": "it is full"}, "damaged": ("1",)}, 0, ["it is full", "damaged"]),
        (
            {
                "complete": START + 20 * DAY,
                "vms": 1,
                "drill": Drill(name="", time=START, seconds=1, proof=""),
            },
            20,
            ["last test restore"],
        ),
    ],
)
def test_findings(fields, days, words):
    found = decide.findings("nas", DAILY.model_copy(update=fields), START + days * DAY)
    assert all(word in f.what for word, f in zip(words, (f for f in found if f.bad), strict=True))


@pytest.mark.parametrize(
    ("at", "day"),
    [("", 2), ("2026-01-02", 1), ("2026-01-02 01:59", 0), ("2026-01-02 02:00:00 UTC", 1),
     ("2026-01-02T02:30+01:00", 0), ("36h", 1)],
)  # fmt: skip
def test_at_means_the_newest_backup_until_then(at, day):
    backups = [add(Catalog(), each) for each in range(3)]
    assert decide.choose(backups, "web", at, START + 3 * DAY) == backups[day]


def test_a_name_in_two_projects_is_not_guessed():
    backups = [add(Catalog(), 0, each, name="web", project=each) for each in "ab"]
    with pytest.raises(UsageError, match="ambiguous"):
        decide.choose(backups, "web", "", START)
    assert decide.choose(backups, "web", backups[0].id, START) == backups[0]


@pytest.mark.parametrize(
    ("parse", "texts"),
    [
        (retention.parse, ["", "7", "0d", "7d,3d", "7x", "-1d", "999h"]),
        (target.checked_url, ["", "/", "backups", "nfs://a/b", "sftp://a/b", "sftp://u:secret@a/b",
                              "sftp://u@-oProxyCommand=x/b", "sftp://u@a:99999/b", "s3://a",
                              "s3://k:secret@a/b", "/a\nb", "rclone:x:/y"]),
        (target.check_name, ["", "A", "a/b", "a.b", "a" * 32]),
        (lambda text: parse_offset(text, DAY), ["24:00", "2", "sun 02:00", "2:60"]),
        (lambda text: decide.parse_time(text, START), ["now", "2026-02-30", "0d"]),
        (files.split, ["etc", "/dev/sda1:etc", "/etc/.."]),
    ],
)  # fmt: skip
def test_bad_input_is_refused(parse, texts):
    for text in texts:
        with pytest.raises(UsageError) as refused:
            parse(text)
        assert "secret" not in str(refused.value)


def test_a_weekly_time_falls_on_its_weekday():
    offset = parse_offset("Tue 3:30", WEEK)
    assert f"{datetime.fromtimestamp(last_due(START, WEEK, offset), UTC):%a %R}" == "Tue 03:30"
    assert describe(WEEK, offset) == "every Tuesday at 03:30 UTC"


def test_the_limit_paces_a_stream():
    slept = []
    progress = paced(Clock(lambda: sum(slept), slept.append), int, 10e6)
    for total in range(0, 10**8 + 1, 10**5):
        progress(total)
    assert sum(slept) == pytest.approx(10, abs=0.1)


def test_the_recovery_key_has_to_be_stored_elsewhere(tmp_path, monkeypatch, capsys):
    file = tmp_path / "key"
    with pytest.raises(UsageError, match="no safe place"):
        recovery_key(file, str(tmp_path))
    assert recovery_key(file, "/nas") == recovery_key(file, "/nas") == file.read_text().strip()
    assert file.stat().st_mode & 0o077 == 0
    typed = ["yes", "NEW-KEY"]
    monkeypatch.setattr(target, "new_key", lambda: "NEW-KEY")
    monkeypatch.setattr("sys.stdin.isatty", lambda: True)
    monkeypatch.setattr("typer.prompt", lambda *_, **__: typed.pop(0))
    assert (recovery_key(None, "/nas"), typed) == ("NEW-KEY", [])
