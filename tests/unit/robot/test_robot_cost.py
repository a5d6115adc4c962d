"""The leader's work in one cycle grows with the number of nodes, and no faster."""

from dataclasses import replace

import pytest

from bob.operations.duty import duties
from tests.fakes import thousand_nodes


class Counted(dict):
    lookups = 0

    def __getitem__(self, key):
        self.lookups += 1
        return super().__getitem__(key)


@pytest.fixture(scope="module")
def view():
    return thousand_nodes.view()


@pytest.mark.parametrize("duty", duties(), ids=lambda duty: duty.name)
def test_a_duty_reads_each_node_only_a_few_times(view, duty):
    specs, memory = Counted(view.specs), {}
    for now in (0, 20):  # some duties decide only in a stable cluster
        duty.decide(replace(view, specs=specs), now, memory)
    assert specs.lookups <= 20 * len(specs)
