"""What `bob --help` shows."""

import pytest

from bob.__main__ import run
from bob.commands._help import SUBJECT_OF, SUBJECTS
from tests.unit.release.command_line import commands


def test_every_command_is_in_the_panel_of_its_subject(capsys):
    assert {name.split()[1] for name in commands() if name != "bob"} == set(SUBJECT_OF)
    assert run(["--help"]) == 0
    panels = capsys.readouterr().out.split("╭─ ")[2:]
    assert [panel.partition(" ─")[0] for panel in panels] == list(SUBJECTS)
    for panel, names in zip(panels, SUBJECTS.values(), strict=True):
        assert all(f"│ {name} " in panel for name in names)


@pytest.mark.parametrize("words", ["", "maintain", "ha fence", "sandbox fault nic"])
def test_flags_have_no_type(words, capsys):
    assert run([*words.split(), "--help"]) == 0
    shown = capsys.readouterr().out
    assert "--help" in shown
    assert "bool" not in shown
