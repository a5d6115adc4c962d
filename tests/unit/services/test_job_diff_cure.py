"""The cure for instances that Nomad cannot place."""

from types import SimpleNamespace

import pytest

from bob.services.job_diff import cure_for, unplaced


@pytest.mark.parametrize(
    ("metric", "scale"), [("DimensionExhausted", True), ("ConstraintFiltered", False)]
)
def test_scaling_down_is_suggested_only_for_full_hosts(metric, scale):
    reasons = unplaced(SimpleNamespace(unplaced={"api": {metric: {"cpu": 2}}}))
    assert ("bob scale" in cure_for(reasons)) is scale
