import pytest

from computeha.config import Limits
from computeha.leader.situation import storm
from inventory.model import ComputeHa


@pytest.mark.parametrize(
    ("setting", "total", "fenced"), [(1, 50, 1), ("auto", 3, 1), ("auto", 10, 2), ("auto", 50, 6)]
)
def test_how_many_hosts_are_fenced_at_once(setting, total, fenced):
    limits, lost = Limits(ComputeHa(max_hosts=setting).host_limit), [*"abcdefg"]
    assert not storm("a", lost[:fenced], total, limits)
    assert storm("a", lost[: fenced + 1], total, limits)
