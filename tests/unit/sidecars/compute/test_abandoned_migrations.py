from dataclasses import replace

import pytest

from sidecars.compute.abandoned_migrations import GRACE_SECONDS, INCOMING, Facts, Step, decide

COPYING = Facts("running", "migrating", on_source=True, guest="", source_up=True)
ARRIVED = replace(COPYING, guest="active")
RECORDED = replace(ARRIVED, task=None, on_source=False)


@pytest.mark.parametrize(
    ("facts", "change", "step"),
    [
        (COPYING, {}, Step.WAIT),
        (COPYING, {"source_up": False}, Step.WAIT),
        (COPYING, {"status": "error"}, Step.WAIT),  # the source is rolling back
        (COPYING, {"status": "error", "task": None}, Step.SETTLE),
        (COPYING, {"on_source": False, "source_up": False, "task": "rebuilding"}, Step.WAIT),
        (COPYING, {"on_source": False, "source_up": False, "task": None}, Step.SETTLE),
        (COPYING, {"status": "error", "task": None, "guest": INCOMING}, Step.WAIT),
        (COPYING, {"source_up": False, "guest": INCOMING}, Step.WAIT),
        (ARRIVED, {}, Step.WAIT),
        (ARRIVED, {"source_up": False}, Step.TAKE_OVER),
        (ARRIVED, {"status": "error", "task": None}, Step.TAKE_OVER),
        (ARRIVED, {"source_up": False, "task": "deleting"}, Step.WAIT),
        (RECORDED, {}, Step.WAIT),
        (RECORDED, {"idle_seconds": GRACE_SECONDS}, Step.SETTLE),
        (RECORDED, {"source_up": False}, Step.SETTLE),
        (RECORDED, {"status": "error", "status_is_new": True}, Step.WAIT),
        (RECORDED, {"status": "error"}, Step.SETTLE),
        (RECORDED, {"status": "completed"}, Step.STOP),
    ],
)
def test_the_target_acts_only_once_the_source_has_given_up(facts, change, step):
    assert decide(replace(facts, **change)) is step
