"""One leader's look at the hosts when Consul does not answer each time."""

from __future__ import annotations

import io
import json
from collections.abc import Callable

import pytest

from bob import logs
from bob.clients.http import Unreachable
from bob.election import Leadership
from computeha.config import Rules, matrix
from computeha.leader.situation import Site
from computeha.leader.term import LeaderLoop
from computeha.model import Own, Record, Stage
from tests.unit.computeha.ha_samples import NETWORKS, NOW, OBSERVERS, lease, sightings

HOSTS = ("h1", "h2", "h3")


class Board:
    """A KV whose writes are carried out late when `silent`."""

    def __init__(self) -> None:
        self.kept: dict[str, Record] = {}
        self.late: list[Callable[[], None]] = []
        self.silent = False
        self.own = Own.WELL
        self.gone: set[str] = set()
        self.read: list[str] = []

    def leases(self, network):
        self.read.append(network)
        links = dict.fromkeys(NETWORKS, Own.WELL) | {"storage": self.own}
        return {
            host: lease(node=host, links=links if host == "h1" else {})
            for host in HOSTS
            if host not in self.gone
        }

    def look(self):
        pass

    def sightings(self):
        return {each.sighting.observer: each.sighting for each in sightings()}

    def records(self):
        return dict(self.kept)

    def progress(self):
        return {}

    asked = progress

    def give(self, network, order):
        pass

    def save_record(self, record):
        known = self.kept.get(record.node)

        def write():
            if self.kept.get(record.node) == known:
                self.kept[record.node] = record

        if self.silent:
            self.late.append(write)
            raise Unreachable("no answer in time", sent=True)
        write()


class Bmcs:
    def want(self, host, power):
        pass

    def readings(self):
        return {}


def begin(board: Board, now: list[float], *, acts: bool = True) -> LeaderLoop:
    return LeaderLoop(
        board, Bmcs(), Rules(matrix(NETWORKS, {})), lambda: Leadership(1, "s1", 1e9),
        lambda: now[0], lambda: now[0], acts,
    )  # fmt: skip


def test_who_only_observes_says_once_what_he_would_do(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(logs, "_stream", told := io.StringIO())
    board, now = Board(), [NOW]
    term = begin(board, now, acts=False)
    board.own = Own.CUT
    for _ in range(9):
        term.step(Site(HOSTS, OBSERVERS))
        now[0] += 0.5
    lines = map(json.loads, told.getvalue().splitlines())
    found = [(each["event"], each["host"], each["stage"]) for each in lines]
    assert (found, board.kept) == ([("would", "h1", "fencing")], {})


def test_a_host_by_the_name_of_a_removed_one_is_another_one():
    """What the old one promised says nothing of the VMs of the new one."""
    board, now = Board(), [NOW]
    term = begin(board, now)
    term.step(Site(HOSTS, OBSERVERS))
    board.gone.add("h3")
    term.step(Site(HOSTS[:2], OBSERVERS))
    now[0] += 3600.0
    term.step(Site(HOSTS, OBSERVERS))
    assert "h3" not in board.kept
    assert term.situations["h3"].lease is None


def test_a_host_that_is_not_well_or_late_is_looked_for_on_every_network():
    """One that is well speaks on mgmt alone: then the others are read in turn."""
    board, now = Board(), [NOW]
    term = begin(board, now)

    def read(seconds: float) -> list[str]:
        board.read.clear()
        now[0] += seconds
        term.step(Site(HOSTS, OBSERVERS))
        return list(board.read)

    well = [read(0.3), read(0.3)]
    assert sorted(well) == [["mgmt", "storage"], ["mgmt", "tenant"]]
    assert read(0.9) == list(NETWORKS), "nobody has renewed"
    board = Board()
    term, board.own = begin(board, now), Own.CUT
    assert read(0.0) == list(NETWORKS)


def test_a_write_that_arrives_late_fences_nobody():
    board, now = Board(), [NOW]
    term = begin(board, now)
    site = Site(HOSTS, OBSERVERS)
    board.own = Own.CUT
    term.step(site)
    now[0], board.silent = NOW + 1.5, True
    with pytest.raises(Unreachable):
        term.step(site)
    board.own, board.silent = Own.WELL, False
    term.step(site)
    for write in board.late:
        write()
    assert [record.stage for record in board.kept.values()] == ["in service"]


def test_what_hosts_said_too_long_ago_tells_nothing_of_their_vms():
    """Also when it was young enough at our last look."""
    board, now = Board(), [NOW]
    board.kept["h1"] = Record("h1", Stage.EVACUATING, number=1)
    term = begin(board, now)
    heard = []
    for seconds, looks in ((0.0, True), (2.5, True), (1.0, False)):
        now[0] += seconds
        if looks:
            term.step(Site(HOSTS, OBSERVERS))
        heard.append(set(term.task("h1").leases))
    assert heard == [set(HOSTS), set(HOSTS), set()]
