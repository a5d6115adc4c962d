import json
import random
from dataclasses import replace
from decimal import Decimal

import pytest

from bob.errors import UsageError
from bob.metering import events, ledger, usage
from bob.monitoring import operator_files
from bob.spreadsheets import print_csv
from tests.unit.metering.notifications import START, notification, server

# 2 cores for 2 h, 4 for 3 h, shelved for 4 h, 4 for 1 h.
SCHEDULE = [
    ("create", 0, 0, 2), ("finish_resize", 2, 2, 4), ("shelve_offload", 5, 2, 4),
    ("unshelve", 9, 9, 4), ("delete", 10, 9, 4),
]  # fmt: skip
ENTRIES = [entry for step in SCHEDULE for entry in ledger.of_notification(notification(*step))]
PRICES = usage.Prices(core_hour="0.015", memory_gib_hour="0.005", disk_gib_hour="0.0001")


def rows(entries, first=0, last=24, cpu=None):
    return usage.by_vm(entries, (START + first * 3600, START + last * 3600), {}, cpu or {}, PRICES)


@pytest.mark.parametrize("seed", range(25))
def test_sums_survive_lost_duplicated_and_reordered_events(seed):
    chance, entries = random.Random(seed), []
    for step in SCHEDULE:
        copies = chance.randrange(3)
        entries += ledger.of_notification(notification(*step)) * copies
        if not copies or chance.random() < 0.5:
            entries += ledger.of_server(server(*step))
    chance.shuffle(entries)
    (vm,) = rows(entries)
    assert [vm[key] for key in (*usage.HOURS, "cost")] == [20, 3, 100, Decimal("0.33")]


@pytest.mark.parametrize("cut", range(12))
def test_two_periods_add_up(cut):
    (project,) = usage.by_project([*rows(ENTRIES, 0, cut), *rows(ENTRIES, cut, 24)])
    assert project["core_hours"] == 20


def test_a_vm_that_was_never_seen_alive_counts_from_its_creation():
    (vm,) = rows(ledger.of_server(server("delete", 10, launched=9)))
    assert vm["hours"] == 10


def test_vms_that_never_ran_or_are_being_resized_make_no_entry():
    assert ledger.of_server(server("delete", 1) | {"OS-SRV-USG:launched_at": None}) == []
    assert ledger.of_server(server("create", 1) | {"OS-EXT-STS:task_state": "resize_finish"}) == []
    assert ledger.of_notification(notification("power_off", 1)) == []


def test_the_largest_comes_first_and_only_a_measured_vm_is_idle():
    entries = [replace(ENTRIES[0], vm=name, cores=n) for n, name in enumerate("abc", start=1)]
    found = rows(entries, cpu={"a": 0.3, "b": 40})
    assert [(vm["id"], vm["idle"]) for vm in found] == [("c", False), ("b", False), ("a", True)]


def test_an_event_has_typed_traits_and_no_secret():
    event = events.event_of(notification("create", 0))
    assert ["vcpus", 2, 2] in event["traits"]
    assert "s3cr3t" not in json.dumps(event)


def test_months():
    start, end = usage.month("2023-12", START)
    assert (start, end - start) == (1701388800, 31 * 86400)
    assert usage.month(None, START)[1] == START
    for wrong in ("2023-13", "March", "2999-01"):
        with pytest.raises(UsageError, match=wrong):
            usage.month(wrong, START)


@pytest.mark.parametrize("price", ["-1", "0,5", ".nan", "true"])
def test_a_wrong_price_is_refused_with_its_line(tmp_path, price):
    file = tmp_path / "prices.yaml"
    file.write_text(f"core_hour: 0.1\nmemory_gib_hour: {price}\ndisk_gib_hour: 0\n")
    with pytest.raises(UsageError, match=r"prices.yaml:2"):
        operator_files.load(file, usage.Prices)


def test_csv_has_no_formulas(capsys):
    print_csv(
        ["name", "n"], [{"name": '=A("x")', "n": -1}, {"name": " @a,b", "n": Decimal("1.50")}]
    )
    assert capsys.readouterr().out.split("\r\n")[1:3] == ['"\'=A(""x"")",-1', '"\' @a,b",1.50']
