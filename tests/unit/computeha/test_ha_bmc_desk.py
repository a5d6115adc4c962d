"""The leader asks BMCs and is never held up; nothing is switched that may be another host."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from bob.waiting import wait_for
from computeha.bmc import child, session
from computeha.bmc import power as desk_module
from computeha.bmc.power import PowerController
from computeha.bmc.session import Account
from computeha.fencing import NOT_ASKED, Power, Reading
from tests.fakes.fake_bmc import CHILD, FakeBmc

SOON = 30.0  # seconds; a busy machine starts a process late
GUIDS = {f"n{number}": f"a123456789abcdefa12345678000b0{number:02d}" for number in range(1, 20)}


class Clock:
    """Goes on by itself, and further when told to."""

    def __init__(self) -> None:
        self.ahead = 0.0

    def __call__(self) -> float:
        return time.monotonic() + self.ahead


class Site:
    """Hosts with fake BMCs, and a desk that may ask them."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.clock = Clock()
        self.reported = dict(GUIDS)
        self.bmcs: dict[str, FakeBmc] = {}
        self.accounts: dict[str, Account] = {}
        self.desks: list[PowerController] = []

    def host(self, name: str, guid: str = "", password: str = "password") -> FakeBmc:
        """`password` is what the inventory says."""
        bmc = self.bmcs[name] = FakeBmc.make(self.folder / name, guid or GUIDS[name])
        self.accounts[name] = Account(str(bmc.folder), "admin", password)
        return bmc

    def desk(self) -> PowerController:
        self.desks.append(
            PowerController(self.accounts, self.reported.__getitem__, self.clock, CHILD)
        )
        return self.desks[-1]


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    made = Site(tmp_path)
    yield made
    for desk in made.desks:
        desk.close()


def until(condition: Callable[[], object], what: str) -> None:
    wait_for(lambda: bool(condition()) or None, what=what, deadline=SOON, interval=0.01)


def ask(desk: PowerController, host: str, power: Power | None = None) -> Reading:
    """As the leader does: again and again until there is a new answer."""
    before = desk.readings().get(host)

    def answered() -> Reading | None:
        desk.want(host, power)
        found = desk.readings().get(host)
        return found if found != before else None

    return wait_for(answered, what=f"an answer about {host}", deadline=SOON, interval=0.01)


def test_an_answer_has_the_moment_of_its_question(site: Site) -> None:
    site.host("n1")
    desk = site.desk()
    before = site.clock()
    reading = ask(desk, "n1")
    assert (reading.power, reading.own) == (Power.ON, True)
    assert before < reading.moment < site.clock()
    assert ask(desk, "n1").moment > reading.moment


def test_one_session_serves_as_long_as_somebody_asks_and_ends_with_the_desk(site: Site) -> None:
    bmc = site.host("n1")
    desk = site.desk()
    for _ in range(5):
        ask(desk, "n1")
    assert bmc.asked.count("login") == 1
    desk.close()
    until(lambda: bmc.asked[-1] == "logout", "logged out")
    desk.want("n1", None)
    assert bmc.asked.count("login") == 1


def test_a_session_that_nobody_needs_ends(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(desk_module, "QUIET_SECONDS", 0.05)
    bmc = site.host("n1")
    ask(site.desk(), "n1")
    until(lambda: bmc.asked[-1] == "logout", "logged out")


def test_a_host_is_switched_off_and_on_again(site: Site) -> None:
    bmc = site.host("n1")
    desk = site.desk()
    for power in (Power.OFF, Power.ON):
        until(lambda power=power: ask(desk, "n1", power).power is power, f"n1 {power}")
        assert bmc.power == power
    assert (bmc.asked.count("off"), bmc.asked.count("on")) == (1, 1)


@pytest.mark.parametrize("reported", ["", GUIDS["n2"]])
def test_a_bmc_that_may_be_another_hosts_is_never_told_to_switch(site: Site, reported: str) -> None:
    site.reported["n1"] = reported
    bmc = site.host("n1")
    desk = site.desk()
    for _ in range(5):
        assert not ask(desk, "n1", Power.OFF).own
    assert "off" not in bmc.asked


def test_who_has_lost_the_lead_switches_nothing(site: Site) -> None:
    bmc = site.host("n1")
    desk = site.desk()

    def last(host: str) -> str:
        desk.close()
        return GUIDS[host]

    desk._findings._guids = last
    assert ask(desk, "n1", Power.OFF).own
    until(lambda: bmc.asked[-1] == "logout", "logged out")
    assert "off" not in bmc.asked


def test_an_old_wish_is_not_obeyed(site: Site) -> None:
    """The BMC was slow: meanwhile the host may have been opened again."""
    bmc = site.host("n1")
    desk = site.desk()

    def late(host: str) -> str:
        site.clock.ahead += desk_module.FRESH_SECONDS
        return GUIDS[host]

    desk._findings._guids = late
    for _ in range(3):
        assert ask(desk, "n1", Power.OFF).own
    desk.close()
    until(lambda: bmc.asked[-1] == "logout", "logged out")
    assert "off" not in bmc.asked


def test_a_bmc_that_hangs_holds_up_nobody(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(session, "ANSWER_SECONDS", 0.2)
    bmc = site.host("n1")
    site.host("n2")
    desk = site.desk()
    ask(desk, "n1")
    bmc.hang()
    desk.want("n1", None)
    assert ask(desk, "n2").power is Power.ON
    until(lambda: "is not responding" in desk.faults().get("n1", ""), "given up")
    bmc.hang(False)
    site.clock.ahead += 3.0
    assert ask(desk, "n1").power is Power.ON
    assert desk.faults() == {}


def test_a_wrong_password_is_not_tried_again_soon(site: Site) -> None:
    bmc = site.host("n1", password="mistaken")
    desk = site.desk()
    desk.want("n1", None)
    until(lambda: "Incorrect password" in desk.faults().get("n1", ""), "refused")
    until(lambda: not desk._visited, "ended")
    for _ in range(5):
        desk.want("n1", None)
    assert not desk._visited
    assert desk.readings() == {}
    site.clock.ahead += 30.0
    desk.want("n1", None)
    until(lambda: bmc.asked.count("login") == 2, "tried again")
    site.accounts["n1"] = Account(str(bmc.folder), "admin", "password")  # somebody mended it
    assert ask(desk, "n1").power is Power.ON


def test_so_many_at_once_and_the_others_after_them(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(desk_module, "AT_ONCE", 2)
    monkeypatch.setattr(desk_module, "QUIET_SECONDS", 0.05)
    hosts = ["n1", "n2", "n3", "n4"]
    for host in hosts:
        site.host(host)
    desk = site.desk()
    for host in hosts:
        desk.want(host, None)
    assert len(desk._visited) == 2
    desk.want("n3", Power.OFF)  # who has to be switched does not wait
    assert "n3" in desk._visited
    for host in hosts:
        ask(desk, host)


def test_a_check_finds_what_is_wrong_before_a_host_is_lost(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(desk_module, "GAP_SECONDS", 0.0)
    site.host("n1", GUIDS["n2"])
    site.host("n2", GUIDS["n1"])
    site.host("n3", password="mistaken")
    good = site.host("n4")
    site.accounts["n5"] = Account(str(site.folder / "nowhere"), "admin", "password")
    desk = site.desk()
    assert set(desk.faults().values()) == {NOT_ASKED}
    desk.check()
    until(lambda: NOT_ASKED not in desk.faults().values(), "all looked at")
    said = desk.faults()
    assert said.keys() == {"n1", "n2", "n3", "n5"}
    assert "belongs to n2" in said["n1"]
    assert "belongs to n1" in said["n2"]
    assert "refused: Incorrect password" in said["n3"]
    assert "is not responding" in said["n5"]
    assert "status" not in good.asked


def test_a_check_is_repeated_sooner_where_something_was_wrong(site: Site) -> None:
    good, bad = site.host("n1"), site.host("n2", password="mistaken")
    desk = site.desk()
    ask(desk, "n1")
    desk.want("n2", None)
    until(lambda: "refused" in desk.faults().get("n2", ""), "n2 refuses")
    assert desk._findings.due() == []
    site.clock.ahead += 600.0
    assert desk._findings.due() == ["n2"]
    site.clock.ahead += 21000.0
    assert desk._findings.due() == ["n1", "n2"]
    assert (good.asked.count("login"), bad.asked.count("login")) == (1, 1)


def test_the_first_question_finds_a_process_that_is_ready(site: Site) -> None:
    site.host("n1")
    desk = site.desk()
    desk.check()
    until(lambda: desk._spare and "logout" in site.bmcs["n1"].asked, "checked")
    desk._argv = ("/nonexistent",)
    assert ask(desk, "n1").own


def test_a_program_that_cannot_start_is_a_fault_like_others(site: Site) -> None:
    site.host("n1")
    desk = site.desk()
    desk._argv = ("/nonexistent",)
    desk.want("n1", None)
    until(lambda: "cannot start /nonexistent" in desk.faults().get("n1", ""), "told")


@pytest.mark.parametrize(
    ("reason", "line"),
    [
        ("Incorrect password provided", "refused Incorrect password provided"),
        ("Unauthorized name in RAKP2", "refused Unauthorized name in RAKP2"),
        (
            "Insufficient resources to create new session (wait for existing sessions to timeout)",
            "silent",
        ),
        ("Session no longer connected", "silent"),
        ("None", "silent"),
    ],
)
def test_a_bmc_whose_sessions_are_taken_has_refused_nobody(reason: str, line: str) -> None:
    assert child.failure(reason) == line
