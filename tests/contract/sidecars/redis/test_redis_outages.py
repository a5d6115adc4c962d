"""Real servers of redis find a master after every outage, and keep what was written."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from bob.clients.consul import Consul
from bob.waiting import wait_for
from tests.contract.sidecars.redis.hosts import ADDRESSES, ANOTHER, SECONDS, Hosts, hosts

FIRST, SECOND, THIRD = ADDRESSES


@pytest.fixture
def site(plain_consul: tuple[Consul, int], tmp_path: Path) -> Iterator[Hosts]:
    consul, port = plain_consul
    consul.kv.delete("redis/master")
    token = str(consul.http._headers["X-Consul-Token"])
    with hosts(tmp_path, f"127.0.0.1:{port}", token) as made:
        yield made


@pytest.mark.parametrize(
    "late", [FIRST, *(pytest.param(host, marks=pytest.mark.full) for host in (SECOND, THIRD))]
)
def test_two_hosts_go_on_after_a_power_cut_whichever_does_not_return(
    site: Hosts, late: str
) -> None:
    site.on(*ADDRESSES)
    site.write(site.settled(*ADDRESSES), "1", copies=2)
    site.off(*ADDRESSES)
    back = [host for host in ADDRESSES if host != late]
    site.on(*back)
    master = site.settled(*back)
    assert site.ask(master, "GET", "a") == "1"
    site.write(master, "2", copies=1)
    site.on(late)
    assert site.settled(*ADDRESSES) == master
    assert site.ask(late, "GET", "a") == "2"


@pytest.mark.full
def test_the_newest_data_wins_over_a_host_that_was_off_for_longer(site: Hosts) -> None:
    site.on(*ADDRESSES)
    old = site.settled(*ADDRESSES)
    site.write(old, "old", copies=2)
    site.off(old)
    back = [host for host in ADDRESSES if host != old]
    master = site.settled(*back)  # sentinels have chosen it
    site.write(master, "new", copies=1)
    stamp = partial(site.ask, back[0], "-n", "15", "GET", "bob:written")  # renewed once a second
    before = stamp()
    wait_for(lambda: stamp() != before, what="the new master's timestamp", deadline=SECONDS)
    site.off(*back)
    site.on(old, back[0])
    assert site.ask(site.settled(old, back[0]), "GET", "a") == "new"


def test_who_has_the_data_becomes_the_master_when_a_new_host_takes_the_place_of_a_lost_one(
    site: Hosts,
) -> None:
    site.on(*ADDRESSES)
    master = site.settled(*ADDRESSES)
    site.write(master, "1", copies=2)
    lost = [master, next(host for host in ADDRESSES if host != master)]
    (left,) = set(ADDRESSES) - {*lost}
    site.off(*lost)  # no majority of sentinels is left to choose
    site.on(ANOTHER, members=(ANOTHER, lost[1], left))
    assert site.settled(ANOTHER, left) == left
    assert site.ask(ANOTHER, "GET", "a") == "1"


@pytest.mark.parametrize("torn", ["appendonly.aof.*.incr.aof", "appendonly.aof.*.base.rdb"])
def test_a_file_that_a_power_cut_has_torn_stops_no_server(site: Hosts, torn: str) -> None:
    site.on(FIRST, members=(FIRST,))
    site.write(site.settled(FIRST), "1", copies=0)
    site.off(FIRST)
    (file,) = (site.folder / FIRST / "data" / "appendonlydir").glob(torn)
    with file.open("r+b") as found:
        found.seek(0, 2 if "incr" in torn else 0)
        found.write(bytes(100))  # what a file system has where it did not write in time
    site.on(FIRST, members=(FIRST,))
    assert site.settled(FIRST) == FIRST
    assert site.ask(FIRST, "GET", "a") == ("1" if "incr" in torn else "")


@pytest.mark.full
@pytest.mark.parametrize("sentinels_too", [False, True])
def test_a_master_that_was_cut_off_follows_the_one_that_the_others_chose(
    site: Hosts, sentinels_too: bool
) -> None:
    site.on(*ADDRESSES)
    old = site.settled(*ADDRESSES)
    site.write(old, "old", copies=2)
    site.silence(old)
    back = [host for host in ADDRESSES if host != old]
    master = site.settled(*back)
    site.write(master, "new", copies=1)
    if sentinels_too:  # they have not heard of the old master then
        site.off(*back)
        site.on(*back)
        site.settled(*back)
    site.hear(old)
    assert site.settled(*ADDRESSES) != old
    assert site.ask(old, "GET", "a") == "new"


@pytest.mark.full
def test_servers_wait_for_consul_before_one_becomes_the_master(site: Hosts) -> None:
    token, site.token = site.token, "00000000-0000-0000-0000-000000000000"
    site.on(FIRST, SECOND)
    log = site.folder / FIRST / "redis.log"
    wait_for(lambda: ": 403 " in log.read_text(), what="it asks", deadline=SECONDS)
    assert not site.masters()
    for host in (FIRST, SECOND):
        (site.folder / host / "secrets" / "kolla" / "consul_token").write_text(token)
    assert site.settled(FIRST, SECOND)
