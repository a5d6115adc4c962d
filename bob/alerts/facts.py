"""The inputs of one alerting cycle."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from bob.alerts.model import Cause
from bob.operations.record import Operation
from computeha.evacuation.facts import Progress
from computeha.model import Lease, Record
from computeha.restart.facts import Crash
from healthcheck.doctor.decide import Diagnosis


@dataclass(frozen=True)
class Attention:
    """Why compute HA needs an operator for a host. `level` is warning or critical."""

    level: str
    why: str


@dataclass(frozen=True)
class ComputeHa:
    """A snapshot of compute HA's state, mostly keyed by host.

    `names` maps the id suffixes of moving VMs to their names. `attention` lists the hosts that need
    an operator according to the `leader`, and `missing` what compute HA as a whole lacks.
    """

    records: Mapping[str, Record] = field(default_factory=dict)
    leases: Mapping[str, Lease] = field(default_factory=dict)
    progress: Mapping[str, Progress] = field(default_factory=dict)
    names: Mapping[str, str] = field(default_factory=dict)
    leader: str = ""
    attention: Mapping[str, Attention] = field(default_factory=dict)
    missing: Sequence[str] = ()


@dataclass(frozen=True)
class Evaluation:
    """The result of a rule. `series` are the alert ids of all its series that have data."""

    state: str
    causes: Sequence[Cause] = ()
    series: frozenset[str] = frozenset()
    merged: frozenset[str] = frozenset()
    """The series that were merged into one cause because there were too many."""


@dataclass(frozen=True)
class Facts:
    """The cluster state that the leader observed in one alerting cycle.

    - `down`: hosts that respond on none of the `networks`.
    - `planned`: hosts that an operator has taken out of service.
    - `settling`: places whose health report has not settled yet.
    - `spare`: a text on whether the cluster can tolerate another host failure.
    - `history`: the ids of all finished operations. `finished` has the records of the new ones.
    - `repairs`: repairs made without an operation.
    - `starting`: services that a running operation is deploying for the first time.
    """

    now: float
    diagnosis: Diagnosis
    zones: Mapping[str, str]
    networks: Sequence[str] = ()
    down: frozenset[str] = frozenset()
    planned: frozenset[str] = frozenset()
    settling: frozenset[str] = frozenset()
    spare: str = ""
    ha: ComputeHa = field(default_factory=ComputeHa)
    operations: Sequence[Operation] = ()
    history: tuple[str, ...] = ()
    finished: Sequence[Operation] = ()
    repairs: Sequence[str] = ()
    rules: Mapping[str, Evaluation] = field(default_factory=dict)
    silences: Mapping[str, float] = field(default_factory=dict)
    starting: frozenset[str] = frozenset()
    crashes: Sequence[Crash] = ()
