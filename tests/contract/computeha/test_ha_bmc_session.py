"""What a session promises, with our fake and with a BMC that speaks IPMI."""

from __future__ import annotations

import dataclasses
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import pytest

from bob.errors import Permanent, Temporary
from bob.waiting import wait_for
from computeha.bmc import session as session_module
from computeha.bmc.power import PowerController
from computeha.bmc.session import Account, Session, program
from computeha.fencing import Power
from tests.contract.computeha.simulated_bmc import GUID, PASSWORD, simulated_bmc
from tests.fakes.fake_bmc import CHILD, FakeBmc

SOON = 30.0


@dataclass(frozen=True)
class World:
    """A BMC, what speaks with it, how to have it hang, and how many sessions it has."""

    account: Account
    argv: Sequence[str]
    hang: Callable[[], None]
    sessions: Callable[[], int]


@pytest.fixture(params=["fake", "ipmi"])
def world(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[World]:
    if request.param == "fake":
        fake = FakeBmc.make(tmp_path / "bmc", GUID, PASSWORD)
        yield World(Account(str(fake.folder), "admin", PASSWORD), CHILD, fake.hang, fake.sessions)
        return
    with simulated_bmc(tmp_path / "bmc") as real:
        yield World(real.account, program(), real.hang, real.sessions)


@pytest.fixture
def start(world: World) -> Iterator[Callable[[], Session]]:
    """Starts sessions that are always ended."""
    made: list[Session] = []

    def begin() -> Session:
        made.append(Session(world.argv))
        return made[-1]

    yield begin
    for session in made:
        session.close()


def test_it_reads_and_switches_the_power(world: World, start: Callable[[], Session]) -> None:
    session = start()
    session.login(world.account)
    assert session.ask("guid") == GUID
    wait_for(lambda: session.ask("status") == "on", what="started", deadline=SOON)
    for power in ("off", "on"):
        session.ask(power)
        wait_for(lambda power=power: session.ask("status") == power, what=power, deadline=SOON)


def test_a_wrong_password_is_refused(world: World, start: Callable[[], Session]) -> None:
    wrong = dataclasses.replace(world.account, password="mistaken")
    with pytest.raises(Permanent, match="refused: Incorrect password"):
        start().login(wrong)


def test_nobody_there_is_no_refusal(world: World, start: Callable[[], Session]) -> None:
    nowhere = dataclasses.replace(world.account, address="127.0.0.9")
    with pytest.raises(Temporary, match="is not responding"):
        start().login(nowhere)


def test_a_bmc_that_hangs_is_given_up_in_time(
    world: World, start: Callable[[], Session], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(session_module, "ANSWER_SECONDS", 1.0)
    session = start()
    session.login(world.account)
    world.hang()
    began = time.monotonic()
    with pytest.raises(Temporary, match="is not responding"):
        session.ask("status")
    assert time.monotonic() - began < 10.0  # the library itself gives up after half a minute
    assert not session.alive


def test_who_leaves_logs_out(world: World, start: Callable[[], Session]) -> None:
    """A BMC has few sessions."""
    session = start()
    session.login(world.account)
    assert world.sessions() == 1
    session.close()
    assert world.sessions() == 0


def test_the_child_of_a_parent_that_died_ends(world: World, start: Callable[[], Session]) -> None:
    session = start()
    session.login(world.account)
    assert session._child.stdin
    session._child.stdin.close()
    session._child.wait(SOON)


def test_the_desk_switches_a_host_off_within_moments(world: World) -> None:
    desk = PowerController(
        {"n1": world.account}, {"n1": GUID}.__getitem__, time.monotonic, world.argv
    )
    try:

        def off() -> bool:
            desk.want("n1", Power.OFF)
            found = desk.readings().get("n1")
            return found is not None and found.own and found.power is Power.OFF

        wait_for(off, what="off", deadline=SOON)
    finally:
        desk.close()


def test_no_secret_is_in_its_arguments_or_environment(
    world: World, start: Callable[[], Session]
) -> None:
    session = start()
    session.login(world.account)
    place = Path(f"/proc/{session._child.pid}")
    for file in ("cmdline", "environ"):
        assert PASSWORD.encode() not in (place / file).read_bytes()
    assert subprocess.run(["pgrep", "-f", PASSWORD], capture_output=True).stdout == b""
