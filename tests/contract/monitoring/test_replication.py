"""No acknowledged point is missing on a store that calls itself complete."""

import shutil
import time

import pytest

from bob.monitoring.store import keeper
from sidecars.runtime.influx import NANOSECONDS, line
from tests.contract.monitoring.site import running

FULL_COPY = "taking a full copy"
ODD = {"name": 'a b,c=d"e\\f', "empty": ""}
EVERYTHING = "SELECT * FROM probe GROUP BY *; SHOW FIELD KEYS FROM probe"


@pytest.fixture(scope="module")
def shared(plain_consul, tmp_path_factory):
    with running(plain_consul[0], tmp_path_factory.mktemp("site")) as site:
        site.written = 0
        yield site


@pytest.fixture
def site(shared):
    yield shared
    shared.configure()
    shared.settle()
    first, *others = (shared.rows(name, EVERYTHING) for name in "abc")
    assert sorted(row["n"] for row in first if "n" in row) == list(range(shared.written))
    assert others == [first, first]


def write(site, relay=0, age=0):
    now, numbers = time.time_ns() - age * NANOSECONDS, range(site.written, site.written + 100)
    fields = {"whole": 1.0, "big": 2**62 + 1, "text": 'x"\\\n y', "flag": True}
    site.write((line("probe", ODD, {"n": n, **fields}, now + n) for n in numbers), relay)
    site.written += len(numbers)


def give_up_on(site, name, age=0):
    before = site.cursor(name, site.relays[0])["dropped"]
    site.configure(buffer_minutes=0.01)
    write(site, age=age)
    site.until(lambda: site.cursor(name, site.relays[0])["dropped"] > before)


def test_everything_is_killed_and_the_buffers_deliver(site):
    site.kill(*"abc")
    for number, relay in enumerate(site.relays):
        write(site, number)
        relay.kill()
        relay.start()
    site.start(*"abc")
    assert FULL_COPY not in site.settle()


def test_a_store_that_was_away_too_long_takes_a_full_copy(site):
    site.kill("c")
    give_up_on(site, "c", age=3 * 86400)
    site.start("c")
    assert FULL_COPY in site.settle()


def test_a_store_that_lost_its_disk_takes_a_full_copy(site):
    write(site)
    site.write([line("kept", {}, {"n": 1}, NANOSECONDS)], database="metering")
    with site.admin("a") as a, site.admin("c") as c:
        for store in (a, c):
            store.write("bob", f"old n=1 {time.time_ns() - 30 * 86400 * 10**9}".encode(), "hourly")
    site.settle()
    site.kill("b")
    shutil.rmtree(site.stores["b"].data)
    site.start("b")
    assert FULL_COPY in site.settle()
    assert site.rows("b", "SELECT * FROM kept", "metering") == [{"time": NANOSECONDS, "n": 1}]
    assert len(site.rows("b", "SELECT * FROM hourly.old")) == 1


def test_the_points_of_a_lost_relay_come_from_a_peer(site):
    site.kill("a")
    write(site, relay=1)
    site.settle()
    site.relays[1].kill()
    shutil.rmtree(site.relays[1].home / "buffer")
    site.start("a")
    assert "copying the points of a lost relay" in site.settle()
    site.relays[1].start()


def test_stores_with_different_gaps_complete_each_other(site):
    site.kill("b", "c")
    give_up_on(site, "b")
    site.kill("a")
    site.start("b")
    site.until(lambda: "waits for a" in site.keepers["b"].said.sentence)
    give_up_on(site, "a")
    site.start("a", "c")


def test_a_full_disk_stops_writes_and_erases_nothing(site, monkeypatch):
    write(site, age=3 * 86400)
    site.settle()
    before = site.rows("a", EVERYTHING)
    with monkeypatch.context() as patch:
        patch.setattr(keeper, "has_room", lambda data: data != site.stores["a"].data)
        site.until(lambda: "nearly full" in site.keepers["a"].said.sentence)
        write(site)
        site.until(lambda: site.cursor("a", site.relays[0])["lag"] > 3)
        assert site.rows("a", EVERYTHING) == before


def test_a_store_follows_its_server_out_and_back(site):
    site.configure(stores={name: site.addresses[name] for name in "ab"})
    site.until(lambda: site.stores["c"].process is None)
    assert site.stores["c"].initialized
    write(site)
    site.configure()
