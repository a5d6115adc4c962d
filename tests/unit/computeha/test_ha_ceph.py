"""What is believed of Ceph, and when it is told something."""

from __future__ import annotations

import json
import sys
import time
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from computeha.ceph.blocklist import Answer, CephStorage, noted
from computeha.ceph.child import names, osds_at
from computeha.config import Action, Patience
from computeha.fencing import LASTING_SECONDS, Blocklist, Shutout
from computeha.leader.decide import decide, shutout
from computeha.leader.situation import RENEW_SECONDS, Evidence, cannot_write
from computeha.model import Link, Phase, Stage
from tests.unit.computeha.ha_samples import NOW, case, heard, record, verdict

A, B = "10.0.0.1", "10.0.0.2"
LIST = Blocklist(NOW, frozenset({A, B}), {A: NOW - 5, B: NOW - 5})
SILENT = (Link.DOWN,) * 3
LOST = {"ceph_addresses": (A,), "ceph_vms": ("a",)}


def shown(blocked: tuple[str, ...], blocklist: Blocklist, now: float = NOW, **said: Any) -> str:
    evidence = Evidence(NOW - 10, heard(8, **(LOST | said)), None, (), blocklist)
    return cannot_write(record(blocked=blocked), evidence, now)


def test_a_host_cannot_write_when_ceph_refuses_all_its_addresses() -> None:
    assert A in shown((A,), LIST)
    assert shown((A, B), LIST, ceph_addresses=(A, B))


@pytest.mark.parametrize(
    "why",
    [
        shown((), LIST),  # nobody has written it down
        shown((A,), LIST, ceph_addresses=(A, B)),
        shown((A,), LIST, ceph_addresses=()),
        shown((A,), LIST, boot_id="b2"),
        shown((A,), Blocklist()),
        shown((A,), Blocklist(NOW, frozenset(), {A: NOW - 5})),
        shown((A,), Blocklist(NOW, frozenset({A}))),
        shown((A,), Blocklist(NOW, frozenset({A}), {A: NOW - 11})),  # before the order
        shown((A,), LIST, now=NOW + LASTING_SECONDS - 300),
    ],
)
def test_anything_less_shows_nothing(why: str) -> None:
    assert why == ""


def test_only_what_the_list_shows_is_believed() -> None:
    wish = Shutout(block=(A,))
    told = noted(Blocklist(), wish, Answer(frozenset({A}), frozenset({A}), True), 1.0)
    assert told == Blocklist(1.0, frozenset({A}), {A: 1.0})
    late = noted(told, wish, Answer(frozenset({A}), frozenset({A}), False), 2.0)
    assert late.refused == {}, "a part of Ceph has not heard of the new entry"
    seen = noted(told, Shutout(), Answer(frozenset({A})), 3.0)
    assert seen.refused == {A: 1.0}
    assert noted(told, Shutout(), Answer(frozenset()), 3.0).refused == {}
    unsure = noted(told, Shutout(free=(A,)), Answer(frozenset({A})), 4.0)
    assert unsure.freed == {}
    freed = noted(unsure, Shutout(free=(A,)), Answer(frozenset()), 5.0)
    assert freed.freed == {A: 5.0}
    assert noted(freed, wish, Answer(frozenset()), 6.0).freed == {}, "it may be carried out late"


def test_ceph_is_told_until_it_says_so_and_again_before_the_entry_ends() -> None:
    found = case(record=record(blocked=(A,)), heard=heard(8, **LOST), ordered=NOW - 10)
    assert shutout(found, Blocklist(), NOW) == Shutout(block=(A,))
    assert shutout(found, LIST, NOW) == Shutout()
    assert shutout(found, LIST, NOW + RENEW_SECONDS) == Shutout(block=(A,))


@pytest.mark.parametrize(
    ("links", "unheard", "at_once"),
    [(SILENT, False, True), (SILENT, True, False), ((Link.UP, Link.DOWN, Link.DOWN), False, False)],
)
def test_only_a_host_that_is_silent_everywhere_is_blocklisted_at_once(links, unheard, at_once):
    found = case(
        record=record(unheard=unheard), heard=heard(8, **LOST), entered=NOW,
        state=verdict(Action.FENCE, links=links), ceph_addresses=(A,),
    )  # fmt: skip
    after = decide(found, NOW, 0.0, 1, Patience())
    assert (after.blocked, after.switched_off) == ((A,) if at_once else (), False)
    wish = shutout(replace(found, record=replace(after, blocked=(A,))), Blocklist(), NOW)
    assert wish == Shutout(block=(A,), down=(A,) if links == SILENT else ())


def test_osds_are_found_by_address() -> None:
    places = [(f"{A}:6801/7", 1), (f"{A}0:6801/7", 1), (f"{A}:6805/7", 0), ("[fd00::1]:6801/7", 1)]
    osds = [{"osd": n, "public_addr": at, "up": up} for n, (at, up) in enumerate(places)]
    assert osds_at(osds, [A, "fd00::1"]) == ["0", "3"]


def test_ceph_takes_a_host_again_only_after_a_new_boot() -> None:
    closed = record(stage=Stage.FENCED, blocked=(A,))
    same = heard(phase=Phase.FENCED, number=5, **LOST)
    assert shutout(case(record=closed, heard=same), LIST, NOW) != Shutout(free=(A,))
    anew = heard(phase=Phase.FENCED, boot_id="b2", **LOST)
    assert shutout(case(record=closed, heard=anew), LIST, NOW) == Shutout(free=(A,))


def test_each_placement_group_has_a_name() -> None:
    """As `ceph osd map` places them in a pool of eight."""
    assert names("computeha", 1) == ["0"]
    assert len(set(names("computeha", 12))) == 12


CHILD = """
import json, sys, pathlib
asked = json.load(sys.stdin)
log = pathlib.Path(asked["keyring"])
log.write_text(log.read_text() + json.dumps([asked["block"], asked["free"]]) + "\\n")
said = pathlib.Path(asked["config"]).read_text()
if not said:
    sys.exit("no majority")
print(said)
"""


class Site:
    """Ceph with an answer that the test chooses."""

    def __init__(self, folder: Path) -> None:
        self.answer, self.log = folder / "conf", folder / "log"
        self.storage = CephStorage(
            self.answer, self.log, time.monotonic, (sys.executable, "-c", CHILD)
        )

    def says(self, *addresses: str, told: tuple[str, ...] = (), refused: bool = True) -> None:
        body = {"addresses": addresses, "told": told, "refused": refused}
        self.answer.write_text(json.dumps(body))


@pytest.fixture
def site(tmp_path: Path) -> Site:
    found = Site(tmp_path)
    found.log.touch()
    return found


def test_an_answer_is_kept_and_a_refusal_is_told(site: Site) -> None:
    site.says(A, told=(A,))
    site.storage.ask(Shutout(block=(A,)))
    assert set(site.storage.blocklist().refused) == {A}
    assert site.storage.ready
    site.says(B)
    site.storage.ask(Shutout(block=(A,)))
    assert "cannot blocklist" in site.storage.trouble
    assert site.storage.blocklist().addresses == {B}, "what it said besides is known"


def test_no_answer_changes_nothing(site: Site) -> None:
    site.says(A, told=(A,))
    site.storage.ask(Shutout(block=(A,)))
    before = site.storage.blocklist()
    site.answer.write_text("")
    site.storage.ask(Shutout(free=(A,)))
    assert site.storage.blocklist() is before
    assert "no majority" in site.storage.trouble


def test_nothing_is_asked_without_a_key(site: Site, tmp_path: Path) -> None:
    site.says()
    long_ago = float("-inf")
    assert site.storage.due(long_ago) == Shutout()
    storage = CephStorage(site.answer, tmp_path / "none", time.monotonic)
    storage.want("h1", Shutout(block=(A,)))
    assert storage.due(long_ago) is None


def test_what_hosts_need_is_asked_in_the_background(site: Site) -> None:
    site.says(A, B, told=(A, B))
    site.storage.want("h1", Shutout(block=(A,)))
    site.storage.want("h2", Shutout(block=(B,), free=(A,)))
    site.storage.start()
    ends = time.monotonic() + 20
    while not site.storage.blocklist().refused and time.monotonic() < ends:
        time.sleep(0.01)
    site.storage.close()
    assert json.loads(site.log.read_text().splitlines()[0]) == [[A, B], []]
