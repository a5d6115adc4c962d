"""What a host remembers: over a restart of the daemon, over a boot, and over damage."""

from __future__ import annotations

import errno
import json
import os
import zlib
from pathlib import Path

import pytest

from bob.errors import Permanent
from computeha.config import Mode
from computeha.model import Phase, Times
from computeha.node import kept
from computeha.node.decide import State
from computeha.node.host_agent import HostAgent
from computeha.node.kept import SIZE, Boot, Damaged, Kept, begin, first_state, onlooking_state
from tests.unit.computeha.serving_scene import config

FENCED = State(Phase.FENCED)
OPEN = State(Phase.OPEN, number=3, renewed=90.0, times=Times(lease=20.0), reason="it is well")
UNIX = 1_700_000_000.0


def test_what_is_kept_comes_back(tmp_path: Path) -> None:
    file = Kept(FENCED, tmp_path / "run" / "state")
    assert file.load() is None
    file.save(OPEN)
    assert file.load() == OPEN
    file.save(FENCED)
    assert Kept(OPEN, tmp_path / "run" / "state").load() == FENCED
    file.clear()
    assert file.load() is None


def test_a_full_disk_stops_only_new_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A page that is there already needs no room."""
    file = Kept(FENCED, tmp_path / "state")
    file.save(OPEN)
    really = os.pwrite

    def pwrite(descriptor: int, content: bytes, at: int) -> int:
        if os.fstat(descriptor).st_size < len(content):
            raise OSError(errno.ENOSPC, "No space left on device")
        return really(descriptor, content, at)

    monkeypatch.setattr(kept.os, "pwrite", pwrite)
    file.clear()
    assert file.load() is None
    file.save(FENCED)
    assert file.load() == FENCED
    with pytest.raises(Permanent, match="No space") as error:
        Kept(FENCED, tmp_path / "other").save(OPEN)
    assert "df -h" in error.value.cure
    assert Kept(FENCED, tmp_path / "other").load() is None


@pytest.mark.parametrize(
    "damage", [b"", b"\0" * SIZE, b"{}" * SIZE, b"\xff" * SIZE], ids=["none", "0", "text", "1"]
)
def test_damage_is_known_as_such(tmp_path: Path, damage: bytes) -> None:
    file = Kept(FENCED, tmp_path / "state")
    file.save(OPEN)
    (tmp_path / "state").write_bytes(damage)
    with pytest.raises(Damaged):
        file.load()


def rewritten(path: Path, **changes: object) -> None:
    """The file as another version of the daemon would have written it; None takes a key out."""
    content = path.read_bytes()
    length = int.from_bytes(content[:4], "big")
    body = json.loads(content[8 : 8 + length]) | changes
    text = json.dumps({key: value for key, value in body.items() if value is not None}).encode()
    head = len(text).to_bytes(4, "big") + zlib.crc32(text).to_bytes(4, "big")
    path.write_bytes((head + text).ljust(SIZE, b"\0"))


def test_an_upgrade_and_the_way_back_keep_the_state(tmp_path: Path) -> None:
    """Else every VM of a cluster would be killed by it."""
    file = Kept(FENCED, tmp_path / "state")
    file.save(OPEN)
    rewritten(tmp_path / "state", schema=99, surprise=1, kills=None, times={"lease": 20.0})
    assert file.load() == OPEN


def started(tmp_path: Path, kernel: str, unix: float = UNIX) -> tuple[str, bool]:
    found = begin(tmp_path / "run", tmp_path / "data", kernel, unix)
    return found.boot.id, found.anew


def reboot(tmp_path: Path) -> None:
    for file in (tmp_path / "run").iterdir():
        file.unlink()


def test_a_later_boot_is_greater_whatever_the_clock_says(tmp_path: Path) -> None:
    assert started(tmp_path, "aa") == ("1700000000-aa", False)
    assert started(tmp_path, "aa", UNIX + 9999) == ("1700000000-aa", False)
    reboot(tmp_path)
    assert started(tmp_path, "cc", UNIX + 1000) == ("1700001000-cc", True)
    reboot(tmp_path)
    assert started(tmp_path, "bb", 60.0) == ("1700001001-bb", True)  # its battery is empty
    assert started(tmp_path, "bb") == ("1700001001-bb", False)


def test_a_reinstalled_host_has_a_greater_boot(tmp_path: Path) -> None:
    """Or the leader would go by its last lease from before, and take it for silent."""
    assert started(tmp_path / "new", "aa", UNIX + 1) > started(tmp_path / "old", "zz")


def test_starts_are_counted_within_a_boot(tmp_path: Path) -> None:
    def starts(kernel: str) -> int:
        return begin(tmp_path / "run", tmp_path / "data", kernel, UNIX).boot.starts

    assert [starts("aa"), starts("aa"), starts("aa")] == [1, 2, 3]
    reboot(tmp_path)
    assert starts("bb") == 1


def test_a_boot_has_one_name_though_it_cannot_be_noted(tmp_path: Path) -> None:
    (tmp_path / "data").write_text("a file where a folder should be")
    assert started(tmp_path, "aa") == ("1700000000-aa", True)
    assert started(tmp_path, "aa", UNIX + 50) == ("1700000000-aa", False)


def test_emptied_run_folder_is_no_boot(tmp_path: Path) -> None:
    started(tmp_path, "aa")
    reboot(tmp_path)
    assert started(tmp_path, "aa", UNIX + 50) == ("1700000000-aa", False)


def test_a_damaged_note_of_the_last_boot_is_no_first_start(tmp_path: Path) -> None:
    started(tmp_path, "aa")
    reboot(tmp_path)
    (tmp_path / "data" / "boot").write_text("?")
    assert started(tmp_path, "bb") == ("1700000000-bb", True)
    assert Boot().id < "0000000001"


@pytest.mark.parametrize(
    ("anew", "serves", "phase"),
    [
        (False, True, Phase.OPEN),  # the daemon is new here: nobody is killed for that
        (False, False, Phase.FENCING),  # it is fenced as soon as it was seen that nothing runs
        (True, True, Phase.FENCING),  # something has started VMs at boot that may run elsewhere
        (True, False, Phase.FENCING),
    ],
)
def test_the_first_state_of_a_boot(tmp_path: Path, anew: bool, serves: bool, phase: Phase) -> None:
    file = Kept(FENCED, tmp_path / "state")
    state = first_state(file, anew=anew, promised=False, serves=lambda: serves, now=100.0)
    assert (state.phase, state.renewed, state.number) == (phase, 100.0, 0)


@pytest.mark.parametrize(("promised", "renewed"), [(True, 90.0), (False, 100.0)])
def test_a_restart_goes_on_and_its_lease_ends_as_promised(
    tmp_path: Path, promised: bool, renewed: float
) -> None:
    file = Kept(FENCED, tmp_path / "state")
    file.save(OPEN)
    state = first_state(file, anew=False, promised=promised, serves=lambda: True, now=100.0)
    assert (state.phase, state.number, state.renewed) == (Phase.OPEN, 3, renewed)


def test_a_damaged_state_starts_with_a_fence(tmp_path: Path) -> None:
    (tmp_path / "state").write_text("?")
    file = Kept(FENCED, tmp_path / "state")
    state = first_state(file, anew=False, promised=False, serves=lambda: True, now=100.0)
    assert state.phase is Phase.FENCING and "truncated" in state.reason


@pytest.mark.parametrize("damaged", [False, True])
def test_who_only_observes_is_open_whatever_was_kept(tmp_path: Path, damaged: bool) -> None:
    file = Kept(FENCED, tmp_path / "state")
    assert onlooking_state(file, 50.0) == State(Phase.OPEN, since=50.0, renewed=50.0)
    file.save(State(Phase.FENCED, number=5, renewed=90.0))
    if damaged:
        (tmp_path / "state").write_text("?")
    state = onlooking_state(file, 100.0)
    assert (state.phase, state.number, state.renewed) == (Phase.OPEN, 0 if damaged else 5, 100.0)


def test_an_order_is_not_obeyed_again_after_a_time_of_observing(tmp_path: Path) -> None:
    """It still stands when the host acts again."""
    file = Kept(FENCED, tmp_path / "run" / "state")
    file.save(State(Phase.FENCED, number=5))
    HostAgent(config("h1", Mode.OBSERVE), tmp_path / "run", tmp_path / "data", dict)
    kept = file.load()
    assert kept is not None and (kept.phase, kept.number) == (Phase.OPEN, 5)
