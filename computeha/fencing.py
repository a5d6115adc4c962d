"""What the leader asks of the fencing devices, BMCs and Ceph, and what they answer."""

from __future__ import annotations

import enum
from collections.abc import Mapping
from dataclasses import dataclass, field

LASTING_SECONDS = 86400.0  # an address stays on Ceph's list for so long
# What is said of a host's BMC: it can be asked, there is none, or nobody has logged into it since
# this server leads (it may well be sound). Anything else is what is wrong with it.
OWN, NO_BMC, NOT_ASKED = "own", "none", "it was not asked yet"


class Power(enum.StrEnum):
    """What a BMC says of its host."""

    ON = "on"
    OFF = "off"


@dataclass(frozen=True, slots=True)
class Reading:
    """What the BMC answered to a question that was asked at `moment`.

    `own`: the host and the BMC name the same GUID, so it is no other host's.
    """

    power: Power
    moment: float
    own: bool


@dataclass(frozen=True, slots=True)
class Blocklist:
    """What Ceph answered to a question that was asked at `moment`: which hosts it shuts out.

    `addresses` are on its list as a whole. `refused`: those of them that are refused wherever a VM
    could write, and when we last told Ceph to. `freed`: those that it has taken off its list since
    we told it to, and when that was.
    """

    moment: float = float("-inf")
    addresses: frozenset[str] = frozenset()
    refused: Mapping[str, float] = field(default_factory=dict)
    freed: Mapping[str, float] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Shutout:
    """Which addresses Ceph is to be told to refuse from now on, and which no more. With neither it
    is only asked. The OSDs at the addresses in `down` are marked down first."""

    block: tuple[str, ...] = ()
    free: tuple[str, ...] = ()
    down: tuple[str, ...] = ()
