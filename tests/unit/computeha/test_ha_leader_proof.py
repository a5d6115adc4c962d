"""What proves that the VMs of a host are dead, and all that is close to it and proves nothing."""

from __future__ import annotations

from dataclasses import replace

import pytest

from computeha.fencing import Power, Reading
from computeha.leader.situation import Evidence, proof
from computeha.model import Isolation, Phase, Times
from tests.unit.computeha.ha_samples import NOW, heard, record

TIMES = Times()  # 28 s of silence
ORDERED = NOW - 10.0
FRESH = (NOW - 0.3, NOW - 0.4, NOW - 0.5)


def shown(heard_last=None, reading=None, read=FRESH):
    return proof(record(), Evidence(ORDERED, heard_last, reading, read), TIMES, NOW)


@pytest.mark.parametrize(
    ("found", "what"),
    [
        ({"heard_last": heard(phase=Phase.FENCED, number=5)}, "has confirmed that it killed them"),
        ({"heard_last": heard(phase=Phase.FENCED, number=7)}, "has confirmed that it killed them"),
        ({"heard_last": heard(phase=Phase.FENCED, number=0, boot_id="b2")}, "has rebooted"),
        (
            {"reading": Reading(Power.OFF, NOW - 9.0, own=True)},
            "BMC reports power off",
        ),
        ({"heard_last": heard(age=28.5)}, "watchdog has reset it"),
    ],
)
def test_proofs(found, what):
    assert what in shown(**found)


@pytest.mark.parametrize(
    "found",
    [
        {},
        {"heard_last": heard()},
        {"heard_last": heard(phase=Phase.FENCED, number=4)},  # of an order before
        {"heard_last": heard(phase=Phase.FENCING, number=5)},
        {"heard_last": heard(boot_id="b2")},  # open again: VMs may run
        {"heard_last": heard(phase=Phase.FENCED, number=0, boot_id="b0")},  # of a boot before
        {"reading": Reading(Power.ON, NOW - 1.0, own=True)},
        {"reading": Reading(Power.OFF, NOW - 11.0, own=True)},  # from before the order
        {"reading": Reading(Power.OFF, NOW - 1.0, own=False)},  # perhaps another host's
        {"heard_last": heard(age=27.5)},
        {"heard_last": heard(age=500.0, armed=False)},
        {"heard_last": heard(age=500.0, isolation=Isolation.KEEP)},
        {"heard_last": heard(age=500.0), "read": (*FRESH[:2], NOW - 3.0)},  # it may renew there
        {"heard_last": heard(age=500.0), "read": ()},
        {"heard_last": heard(age=500.0, boot_id="b0")},
        {"heard_last": heard(age=29.0, times=Times(lease=20.0))},  # it had promised later
    ],
)
def test_no_proofs(found):
    assert shown(**found) == ""


def test_a_person_may_make_sure():
    known = replace(record(), confirmed="ann")
    assert "ann has confirmed" in proof(known, Evidence(ORDERED, None, None, ()), TIMES, NOW)


def test_the_longer_time_counts():
    silent = Evidence(ORDERED, heard(age=35.0), None, FRESH)
    assert proof(record(), silent, Times(), NOW)
    assert not proof(record(), silent, Times(margin=20.0), NOW)
