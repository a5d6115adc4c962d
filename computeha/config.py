"""The operator's settings, which the daemon reads from a local file at startup.

The matrix maps each combination of up and down networks to the action to take for a host.
"""

from __future__ import annotations

import enum
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import product
from pathlib import Path
from typing import Any

from bob.daemon.codec import Wrong, load_file, own_networks, part, read
from computeha.ceph import KEYRING
from computeha.model import UPLINK_CUT, Isolation, Link, Times

MGMT, STORAGE, TENANT = "mgmt", "storage", "tenant"


class Action(enum.StrEnum):
    """The response to a host losing some of its networks."""

    NONE = "none"
    ALERT = "alert"
    MIGRATE = "migrate"
    """Live-migrate its VMs, and fence the host if that fails and the fault persists."""
    FENCE = "fence"


Row = tuple[Link, ...]


@dataclass(frozen=True)
class Matrix:
    """The action for every combination of up and down links, in the order of `networks`."""

    networks: tuple[str, ...]
    rows: Mapping[Row, Action]
    default: bool = field(default=False, compare=False)

    def action(self, links: Mapping[str, Link], uplink: str = "") -> Action:
        """Return the action for these link states. An unknown link triggers nothing.

        `uplink` is as in `Lease`: unreachable guests are moved. Without mgmt they cannot be
        live-migrated, so their host is fenced, unless a custom matrix says otherwise.
        """
        row = tuple(links[name] for name in self.networks)
        action = self.rows.get(row, Action.NONE)
        if uplink == UPLINK_CUT and all(link is Link.UP for link in row):
            return Action.MIGRATE
        unreachable = uplink == UPLINK_CUT or links.get(uplink) is Link.DOWN
        return Action.FENCE if unreachable and self.default and action is Action.ALERT else action


def combinations(networks: Sequence[str]) -> tuple[Row, ...]:
    """Return every row that a matrix over these networks needs."""
    return tuple(product((Link.UP, Link.DOWN), repeat=len(networks)))


def default_action(links: Mapping[str, Link]) -> Action:
    """Return the default matrix's action for these link states.

    Without storage, VMs hang, and with two networks down they cannot be live-migrated: fence. A
    host that loses only mgmt keeps serving tenants, unless that NIC also carries their traffic (see
    `Matrix.action`). A host that loses only the tenant network can still be drained.
    """
    down = {name for name, link in links.items() if link is Link.DOWN}
    if not down:
        return Action.NONE
    if STORAGE in down or len(down) > 1 or len(links) == 1:
        return Action.FENCE
    return Action.MIGRATE if TENANT in down else Action.ALERT


def matrix(networks: Sequence[str], rows: Mapping[str, str]) -> Matrix:
    """Build the matrix from inventory rows like "up down up", or the default if there are none.

    `inventory.model` rejects an incomplete set of rows.
    """
    if rows:
        chosen = {tuple(Link(word) for word in row.split()): Action(rows[row]) for row in rows}
    else:
        chosen = {
            row: default_action(dict(zip(networks, row, strict=True)))
            for row in combinations(networks)
        }
    return Matrix(tuple(networks), chosen, default=not rows)


@dataclass(frozen=True, slots=True)
class Patience:
    """The leader's delays, in seconds, and its limit on repeated failures.

    - `confirm`: how long gossip must consistently report a failure.
    - `gather`: if a failure is certain, how long other hosts get to report losing the same network.
    - `hold`: how long a host must be healthy before it is unfenced.
    - `migrate`: the timeout for live-migrating a host's VMs.
    - `fences`: after this many failures within an hour, only an operator can unfence the host.
    - `kill`: how long a host gets to obey a fence order before its BMC powers it off.
    """

    confirm: float = 3.0
    gather: float = 1.0
    hold: float = 10.0
    migrate: float = 600.0
    fences: int = 3
    kill: float = 3.0


@dataclass(frozen=True, slots=True)
class Limits:
    """Storm limits: the number and the percentage of hosts that may be down at once.

    A fenced host counts for `window` seconds. If `hosts` is 0, the limit scales with the cluster.
    """

    hosts: int = 1
    percent: int = 50
    window: float = 180.0

    def of(self, total: int) -> int:
        """Return how many hosts may be down at once in a cluster of `total`."""
        return self.hosts or 1 + total // 10


@dataclass(frozen=True)
class Rules:
    """The settings that govern the leader's decisions."""

    matrix: Matrix
    times: Times = field(default_factory=Times)
    patience: Patience = field(default_factory=Patience)
    limits: Limits = field(default_factory=Limits)


class Mode(enum.StrEnum):
    """Whether compute HA acts or only observes."""

    ACT = "act"
    OBSERVE = "observe"
    """Evaluate and log everything, but never kill, give orders or power off."""


@dataclass(frozen=True, slots=True)
class OwnNetwork:
    """This node's address on one network, and the loopback port of that network's Consul agent."""

    name: str
    address: str
    http_port: int


@dataclass(frozen=True)
class HaConfig:
    """The daemon's configuration; the fields are the file's keys. mgmt is the first network.

    `compute`: this node runs VMs. `observer`: this node is a server. `watchdog` is a device, "ipmi"
    for the BMC's timer, or "" for none. Fencing through Ceph is used only if the files
    `ceph_config` and `ceph_keyring` exist.
    """

    cluster: str
    node: str
    token: str = field(repr=False)
    event_key: str = field(repr=False)
    networks: tuple[OwnNetwork, ...]
    compute: bool
    observer: bool
    mode: Mode
    times: Times
    isolation: Isolation
    patience: Patience
    limits: Limits
    matrix: Matrix
    shared_disks: bool
    watchdog: str
    compute_unit: str
    metrics_port: int
    echo_port: int
    ceph_config: str = "/etc/ceph/ceph.conf"
    ceph_keyring: str = KEYRING

    @classmethod
    def load(cls, path: Path) -> HaConfig:
        """Read the file. Raises `Permanent`, or `Exposed` if other users can read it."""
        return load_file(path, cls, networks=own_networks(OwnNetwork), matrix=_matrix)


def _matrix(document: Mapping[str, Any]) -> Matrix:
    """Parse the matrix, which must have every row, or none to select the default."""
    names = list(document["networks"])
    rows = part(document, "matrix", partial(read, dict[str, Action]))
    needed = {" ".join(row) for row in combinations(names)}
    if unknown := set(rows) - needed:
        raise Wrong("matrix", min(unknown))
    if rows and len(rows) != len(needed):
        raise Wrong("matrix")
    return matrix(names, rows)
