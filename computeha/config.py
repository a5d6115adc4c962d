"""What an operator may set, as the daemon reads it before it asks anybody.

The matrix says which networks a host may lose, and what follows: one row for each combination.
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
    """What is done about a host that has lost some of its networks."""

    NONE = "none"
    ALERT = "alert"
    MIGRATE = "migrate"
    """Its VMs move away alive; it is fenced when they cannot and it stays as it is."""
    FENCE = "fence"


Row = tuple[Link, ...]


@dataclass(frozen=True)
class Matrix:
    """`rows` has every combination of up and down, in the order of `networks`."""

    networks: tuple[str, ...]
    rows: Mapping[Row, Action]
    default: bool = field(default=False, compare=False)

    def action(self, links: Mapping[str, Link], uplink: str = "") -> Action:
        """What follows. A network of which nothing is known triggers nothing.

        `uplink` is as in `Lease`: guests that nobody reaches are moved. Without mgmt they cannot
        migrate, so their host is fenced, unless the operator's own matrix says otherwise.
        """
        row = tuple(links[name] for name in self.networks)
        action = self.rows.get(row, Action.NONE)
        if uplink == UPLINK_CUT and all(link is Link.UP for link in row):
            return Action.MIGRATE
        unreachable = uplink == UPLINK_CUT or links.get(uplink) is Link.DOWN
        return Action.FENCE if unreachable and self.default and action is Action.ALERT else action


def combinations(networks: Sequence[str]) -> tuple[Row, ...]:
    """Every row that a matrix over these networks needs."""
    return tuple(product((Link.UP, Link.DOWN), repeat=len(networks)))


def default_action(links: Mapping[str, Link]) -> Action:
    """Without storage a VM hangs, and without two networks nobody can help it alive.

    Who loses mgmt alone keeps serving tenants, unless that NIC carries them: see `Matrix.action`.
    Who loses tenant alone can still be emptied.
    """
    down = {name for name, link in links.items() if link is Link.DOWN}
    if not down:
        return Action.NONE
    if STORAGE in down or len(down) > 1 or len(links) == 1:
        return Action.FENCE
    return Action.MIGRATE if TENANT in down else Action.ALERT


def matrix(networks: Sequence[str], rows: Mapping[str, str]) -> Matrix:
    """The rows of an inventory, spelled like "up down up", or the default when it has none.

    `inventory.model` refuses rows that are not total.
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
    """Seconds. `confirm`: how long gossip has to say the same. `gather`: how long others have to
    tell that they lost the same network, when a loss is certain. `hold`: how long a host has to be
    well before it is opened again. `migrate`: how long its VMs may take to move away alive. After
    `fences` of them within an hour a host stays fenced until a person has looked at it. `kill`: who
    hears an order has obeyed it by then; after that its BMC is told to switch it off.
    """

    confirm: float = 3.0
    gather: float = 1.0
    hold: float = 10.0
    migrate: float = 600.0
    fences: int = 3
    kill: float = 3.0


@dataclass(frozen=True, slots=True)
class Limits:
    """How many hosts may be lost at once, and which part of all (percent); more is a storm.

    A fenced host counts for `window` seconds. With 0 `hosts`, the limit follows the cluster's size.
    """

    hosts: int = 1
    percent: int = 50
    window: float = 180.0

    def of(self, total: int) -> int:
        """The limit on hosts in a cluster of `total`."""
        return self.hosts or 1 + total // 10


@dataclass(frozen=True)
class Rules:
    """What the leader goes by."""

    matrix: Matrix
    times: Times = field(default_factory=Times)
    patience: Patience = field(default_factory=Patience)
    limits: Limits = field(default_factory=Limits)


class Mode(enum.StrEnum):
    """Whether anything is done at all."""

    ACT = "act"
    OBSERVE = "observe"
    """Everything is judged and told, and nothing is killed, ordered or switched off."""


@dataclass(frozen=True, slots=True)
class OwnNetwork:
    """This node on one network: its address, and the port of its Consul agent on the loopback."""

    name: str
    address: str
    http_port: int


@dataclass(frozen=True)
class HaConfig:
    """Its fields are the keys of the file. mgmt is the first network.

    `compute`: VMs run here. `observer`: it is a server. `watchdog` is a device, "ipmi" for the BMC
    itself, or "" for none. The last two are files: without them Ceph is not asked for help.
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
        """Read it. Raises `Permanent`, or `Exposed` when others may read the file."""
        return load_file(path, cls, networks=own_networks(OwnNetwork), matrix=_matrix)


def _matrix(document: Mapping[str, Any]) -> Matrix:
    """Every row has to be there, or none for the default."""
    names = list(document["networks"])
    rows = part(document, "matrix", partial(read, dict[str, Action]))
    needed = {" ".join(row) for row in combinations(names)}
    if unknown := set(rows) - needed:
        raise Wrong("matrix", min(unknown))
    if rows and len(rows) != len(needed):
        raise Wrong("matrix")
    return matrix(names, rows)
