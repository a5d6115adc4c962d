"""The error of a program that fails on this host."""

from __future__ import annotations

import pytest

from bob.agent.machine import SHOWN_CHARACTERS, Machine
from bob.errors import Temporary


def test_a_long_output_is_cut_to_its_end() -> None:
    with pytest.raises(Temporary) as raised:
        Machine().check_output("sh", "-c", "printf %05000d 0; echo ' no space'; exit 3", timeout=30)
    _, reason = str(raised.value).split(": exit status 3: ")
    assert reason.endswith("0 no space")
    assert len(reason) == SHOWN_CHARACTERS
