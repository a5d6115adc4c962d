"""Real MariaDB servers with the program beside each of them."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from bob.waiting import wait_for
from galera_bootstrap.facts import release
from tests.contract.galera_bootstrap.site import Site, Writer
from tests.contract.hosts import NAMES
from tests.contract.power_cuts import cut_database

pytestmark = pytest.mark.full


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with Site(tmp_path_factory.mktemp("galera")) as made:
        made.power_on()
        made.wait_for()
        yield made


@pytest.fixture(autouse=True)
def healthy(site: Site) -> None:
    off = [name for name, node in site.nodes.items() if node.process is None]
    for name in NAMES:
        site.cut(name, lost=False)
    if off:
        site.power_on(*off)
    site.wait_for()


def written(site: Site, count: int) -> Writer:
    writer = Writer(site)
    writer.start()
    while len(writer.acknowledged) < count:
        writer.ended.wait(0.05)
    return writer


def test_all_lose_their_power_while_clients_write(site: Site) -> None:
    writer = written(site, 20)
    site.power_off()
    acknowledged = writer.end()
    site.power_on()
    site.wait_for()
    for name in NAMES:
        assert acknowledged <= site.rows(name)


def test_one_host_never_returns(site: Site) -> None:
    writer = written(site, 20)
    gone = next(name for name in NAMES if name != site.writer())
    site.power_off()
    acknowledged = writer.end()
    rest = [name for name in NAMES if name != gone]
    site.power_on(*rest)
    site.wait_for(*rest)
    assert acknowledged <= site.rows(rest[0])


def test_the_node_in_charge_is_lost(site: Site) -> None:
    writer = written(site, 10)
    first = site.writer()
    site.power_off(first)
    before = len(writer.acknowledged)
    rest = [name for name in NAMES if name != first]
    site.wait_for(*rest)
    while len(writer.acknowledged) < before + 10:
        writer.ended.wait(0.05)
    site.power_on(first)
    site.wait_for()
    acknowledged = writer.end()
    assert acknowledged <= site.rows(first)


def test_a_writer_that_loses_its_session_stays_the_writer(site: Site) -> None:
    first = site.writer()
    for _ in range(4):  # the others may not look before it has a new one
        old = site.session(first)
        site.end_session(first)
        wait_for(
            lambda old=old: site.session(first) not in ("", old), what="a new session", deadline=60
        )
        assert site.kv("history")["writers"] == [first]
    assert site.wait_for() == first


def test_a_node_with_an_empty_disk_gets_a_copy(site: Site) -> None:
    name = next(name for name in NAMES if name != site.writer())
    site.power_off(name)
    for path in site.nodes[name].data.iterdir():
        site.remove(path)
    site.power_on(name)
    site.wait_for()
    assert site.rows(name) == site.rows(site.writer())


def test_a_person_decides_when_the_disk_of_the_last_writer_is_gone(site: Site) -> None:
    writer = written(site, 10)
    first = site.writer()
    other = next(name for name in NAMES if name != first)
    site.power_off()
    acknowledged = writer.end()
    for path in site.nodes[first].data.iterdir():
        site.remove(path)
    site.power_on()
    wait_for(
        lambda: site.nodes[other].health()[1].startswith(f"ask: {first} is empty"),
        what="a question", deadline=120, interval=0.5,
    )  # fmt: skip
    assert not site.serving()
    site.accept(other)
    site.wait_for()
    lost = acknowledged - site.rows(other)
    assert len(lost) < len(acknowledged)
    assert not site.kv("accepted"), "it counts once"


def test_the_last_writer_never_returns(site: Site) -> None:
    writer = written(site, 10)
    first = site.writer()
    rest = [name for name in NAMES if name != first]
    site.power_off()
    acknowledged = writer.end()
    site.set(wait_minutes=0.2)
    try:
        site.power_on(*rest)
        site.wait_for(*rest)
    finally:
        site.set(wait_minutes=0)
    assert len(acknowledged - site.rows(rest[0])) < len(acknowledged)
    site.power_on(first)
    site.wait_for()
    assert site.rows(first) == site.rows(rest[0])


def test_the_writer_is_lost_when_one_node_is_already_off(site: Site) -> None:
    first = site.writer()
    off, last = (name for name in NAMES if name != first)
    site.power_off(off)
    site.wait_for(*sorted((first, last)))
    writer = written(site, 10)
    site.power_off(first)
    site.wait_for(last)
    acknowledged = writer.end()
    assert acknowledged <= site.rows(last)


def test_a_cut_is_healed_without_a_second_group(site: Site) -> None:
    first = site.writer()
    writer = written(site, 10)
    site.cut(first)
    rest = [name for name in NAMES if name != first]
    site.wait_for(*rest)
    site.cut(first, lost=False)
    site.wait_for()
    acknowledged = writer.end()
    for name in NAMES:
        assert acknowledged <= site.rows(name)


def test_an_updated_server_gets_its_system_tables_once(site: Site) -> None:
    name = next(name for name in NAMES if name != site.writer())
    mark = site.nodes[name].data / "mariadb_upgrade_info"
    made_for = mark.read_text()
    site.power_off(name)
    mark.write_text("10.11.1-MariaDB")
    site.power_on(name)
    site.wait_for()
    wait_for(
        lambda: release(mark.read_text()) == release(made_for), what="new tables", deadline=300
    )
    assert site.serving() == [*NAMES]


@pytest.mark.parametrize("seed", range(3))
def test_no_row_is_lost_when_a_power_cut_tears_the_cache(site: Site, seed: int) -> None:
    torn, lost = cut_database(site, seed)
    assert not lost, torn
