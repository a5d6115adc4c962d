"""The leader's requests to the fencing devices, BMCs and Ceph, and their responses."""

from __future__ import annotations

import enum
from collections.abc import Mapping
from dataclasses import dataclass, field

LASTING_SECONDS = 86400.0  # lifetime of an entry on Ceph's blocklist
# BMC statuses: usable, not configured, or not yet checked by this leader (it may well be healthy).
# Any other value describes a fault.
OWN, NO_BMC, NOT_ASKED = "own", "none", "it was not asked yet"


class Power(enum.StrEnum):
    """A host's power state, as reported by its BMC."""

    ON = "on"
    OFF = "off"


@dataclass(frozen=True, slots=True)
class Reading:
    """A BMC's response to a power query sent at `moment`.

    `own`: the host and the BMC report the same GUID, so the BMC is not another host's.
    """

    power: Power
    moment: float
    own: bool


@dataclass(frozen=True, slots=True)
class Blocklist:
    """The state of Ceph's blocklist, from a query sent at `moment`.

    - `addresses`: blocklisted for all their clients.
    - `refused`: those enforced everywhere that a VM could write, with the time of our latest block
      request.
    - `freed`: those removed at our request, with the time of that request.
    """

    moment: float = float("-inf")
    addresses: frozenset[str] = frozenset()
    refused: Mapping[str, float] = field(default_factory=dict)
    freed: Mapping[str, float] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Shutout:
    """A request to add addresses to Ceph's blocklist or remove them. If empty, only a query.

    The OSDs at the addresses in `down` are marked down first.
    """

    block: tuple[str, ...] = ()
    free: tuple[str, ...] = ()
    down: tuple[str, ...] = ()
