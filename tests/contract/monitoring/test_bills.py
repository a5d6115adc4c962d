"""A known month, from real stores and a real Consul."""

import json
import time
from dataclasses import replace
from datetime import UTC, datetime
from decimal import Decimal

import pytest

from bob.backups.usage import lines as backed_up
from bob.errors import UsageError
from bob.keys import METERING_KEY, PRICES_KEY
from bob.metering import billing, budgets, ledger, prices, resources, statement, traffic
from bob.metering.bill import By
from bob.metering.resources import GIB, Holding
from bob.metering.usage import Prices
from sidecars.runtime.influx import Metric
from tests.contract.monitoring.site import running

OLD = {"currency": "EUR", "core_hour": "0.01", "memory_gib_hour": "0.005", "disk_gib_hour": "0.001"}
NEW = Prices(
    **OLD | {"core_hour": "0.02"},
    volume_gib_hour="0.001",
    snapshot_gib_hour="0.002",
    floating_ip_hour="0.01",
    traffic_gib="0.1",
)


def march(day):
    return int(datetime(2025, 3, 1, tzinfo=UTC).timestamp()) + (day - 1) * 86400


@pytest.fixture(scope="module")
def site(plain_consul, tmp_path_factory):
    with running(plain_consul[0], tmp_path_factory.mktemp("site"), "a", 1) as site:
        yield site


def polled(polls):
    known, before = {}, 0
    for now, seen in polls:
        for each in list(resources.changes(known, {e.resource: e for e in seen}, before, now)):
            known[each.resource] = each
            yield each.line()
        before = now


def test_a_bill_across_a_price_change_matches_the_schedule_and_never_changes(site):
    consul, database = site.consul, site.database()
    consul.kv.put(PRICES_KEY, json.dumps(OLD))  # as the last release stored it
    prices.save(consul, NEW, prices.check(consul, NEW, "2025-03-16", march(10)))
    web = ledger.Entry("a1", march(-4), ledger.ALLOCATED, march(-4), "web", "p1", 2, 4096, 10)
    brief = replace(web, vm="b2", project="p2", at=march(15), created=march(15), cores=1)
    vms = (
        web,
        replace(web, at=march(21), cores=4),
        brief,
        replace(brief, at=march(17), state=ledger.DELETED),
    )
    volume = Holding("c3", march(6), "volume", "data", "p1", 100 * GIB)
    snapshot = Holding("d4", march(18), "snapshot", "before", "p1", 50 * GIB)
    address, grown = (
        Holding("e5", march(11), "floating_ip", "", "p2", 1),
        replace(volume, size=200 * GIB),
    )
    polls = (
        (march(20), [volume, snapshot, address]),
        (march(26), [grown, address]),
        (march(40), [grown]),
    )
    sent = (
        f"traffic,vm=a1 sent={n * GIB}i {march(day)}000000000\n"
        for day, n in ((15, 7), (16, 30), (32, 9))
    )
    names = ledger.project_line("p1", "shop", "Sales"), ledger.project_line("p2", "shop", "Support")
    points = {*(each.line() for each in vms), *polled(polls), *sent, *names}
    database.write(points, "metering")
    site.settle()
    assert set(backed_up(database, march(40))) == points

    def bill():
        return statement.of_month(consul, lambda: database, "2025-03", march(40))

    found = bill()
    assert {each["kind"]: (each["amount"], str(each["cost"])) for each in found.rows(By.KIND)} == {
        # web: 360 h at 0.05, 120 h at 0.07, 264 h at 0.11. The other: 24 h at 0.04 and at 0.05.
        "vm": (744 + 48, "57.60"),
        "volume": (100 * 480 + 200 * 144, "52.80"),  # charged from the 16th: 24 + 28.80
        "snapshot": (50 * 48, "4.80"),
        "floating_ip": (360, "2.40"),
        "traffic": (37, "3.00"),
    }
    totals = {each["department"]: str(each["cost"]) for each in found.rows(By.DEPARTMENT)}
    assert totals == {"Sales": "116.04", "Support": "4.56"}
    assert statement.of_project(found, None, "Support/shop").costs() == {"p2": Decimal("4.56")}
    with pytest.raises(UsageError, match="2 projects are named shop"):
        statement.of_project(found, None, "shop")

    def closed_until(day):
        cursors = dict.fromkeys(billing.CURSORS, march(40)) | {"resources": march(day)}
        consul.kv.put(METERING_KEY, json.dumps(cursors))
        return sum(iter(lambda: billing.close_next(consul, database, march(40)), False))

    assert (closed_until(31), bill().closed, closed_until(33)) == (1, False, 1)
    with pytest.raises(UsageError, match="month that has ended"):
        prices.check(consul, NEW, "2025-03-31", march(32))
    late = replace(brief, at=march(16), cores=64).line(), ledger.project_line("p1", "renamed")
    database.write(late, "metering")
    site.settle()
    assert bill() == replace(found, closed=True)

    budgets.change(
        consul,
        "p1",
        lambda _: budgets.Budget(name="shop", amount=120, currency="EUR", since="2025-03"),
    )
    billing.charge(consul, database, march(33))  # a day of April: 2.64 + 4.80 + 0.90
    assert budgets.read_all(consul)["p1"].spent == Decimal("124.38")


def test_traffic_is_counted_once_from_the_samples_of_all_hosts(site):
    hour, database = int(time.time()) // 3600 * 3600 - 4 * 3600, site.database()
    site.write(
        Metric("vm", {"tx_bytes_per_s": 2**20}, {"vm": "f6", "host": f"n{at // 2400}"}).line(
            hour + at
        )
        for at in range(0, 5400, 30)
    )
    for _ in range(2):
        site.settle()
        assert traffic.advance(database, hour, hour + 3 * 3600) == hour + 7200
    site.settle()
    (row,) = traffic.rows(
        database, [{"id": "f6", "name": "", "project_id": ""}], (hour, hour + 7200), {}
    )
    assert row["amount"] == Decimal("5.2734")  # 5,400 MiB
