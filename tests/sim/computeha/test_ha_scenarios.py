"""Every scripted failure; and every check taken out of the real code in turn: that ends badly."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests import FULL
from tests.sim.computeha.ha_mutants import MUTANTS
from tests.sim.computeha.ha_scenarios import SCENARIOS, play
from tests.sim.computeha.ha_world import Broken

pytestmark = pytest.mark.computeha

ROOT = Path(__file__).parents[3]
ROW = re.compile(r"^\| (\d+) \|.*\| (?:`(\w+)`|-) \|$", re.MULTILINE)

SEEDS = 4 if FULL else 2
MANY_SEEDS = 60  # some mistakes need two things within a tenth of a second


@pytest.mark.parametrize("name", SCENARIOS)
def test_a_failure_ends_well(name: str) -> None:
    for seed in range(SEEDS):
        play(name, seed)


@pytest.mark.parametrize("name", MUTANTS)
def test_the_simulation_finds(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    mutant = MUTANTS[name]
    for owner, attribute, replacement in mutant.patches:
        monkeypatch.setattr(owner, attribute, replacement)
    with pytest.raises(Broken):
        for seed in range(MANY_SEEDS):
            play(mutant.scenario, seed)


def test_the_documentation_names_what_shows_each_failure() -> None:
    text = (ROOT / "docs" / "failures.md").read_text()
    rows = {int(number): name for number, name in ROW.findall(text)}
    assert list(rows) == list(range(1, 110))
    assert len(rows) == len(re.findall(r"^\| \d", text, re.MULTILINE))
    tests = "".join(file.read_text() for file in (ROOT / "tests").rglob("test_*.py"))
    for number, name in rows.items():
        if name.startswith("test_"):
            assert f"def {name}(" in tests, f"{number}: there is no {name}"
        elif name:
            assert number in SCENARIOS[name].numbers, f"{number}: {name} shows another one"
    shown = {number for script in SCENARIOS.values() for number in script.numbers}
    assert shown == {number for number, name in rows.items() if name in SCENARIOS}
