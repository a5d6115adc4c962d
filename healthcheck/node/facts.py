"""Raw observations of a node at one point in time."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from bob.clients.consul import Member


@dataclass(frozen=True, slots=True)
class Leg:
    """A member NIC of a bond."""

    name: str
    carrier: bool


@dataclass(frozen=True, slots=True)
class Nic:
    """A NIC. `changes` counts its carrier changes since boot."""

    name: str
    on: bool
    carrier: bool
    changes: int
    legs: tuple[Leg, ...] = ()


@dataclass(frozen=True, slots=True)
class Echo:
    """A neighbour's echo reply: the round-trip time and how far its clock is ahead, in seconds.

    `fresh` is false if the latest probe got no reply and this one is from shortly before.
    """

    took: float
    ahead: float
    fresh: bool = True


@dataclass(frozen=True, slots=True)
class Pool:
    """A network's gossip members, as seen by the local Consul agent.

    If the agent could not be queried, `error` says why and `members` is the last known list.
    """

    members: tuple[Member, ...]
    error: str = ""


@dataclass(frozen=True, slots=True)
class Mount:
    """A mounted file system. `wants_readonly`: fstab configures it as read-only."""

    place: str
    kind: str
    readonly: bool = False
    wants_readonly: bool = False


@dataclass(frozen=True, slots=True)
class Space:
    """A file system's total and available bytes and inodes. `hangs`: the query timed out."""

    mount: Mount
    size: int = 0
    free: int = 0
    inodes: int = 0
    inodes_free: int = 0
    hangs: bool = False


@dataclass(frozen=True, slots=True)
class Disk:
    """A disk's SMART health. `passed` is None if the disk reports no status."""

    name: str
    passed: bool | None
    detail: str = ""


@dataclass(frozen=True, slots=True)
class Memory:
    """The host's memory in bytes. `killed` counts OOM kills since boot."""

    total: int
    available: int
    killed: int


@dataclass(frozen=True, slots=True)
class Clock:
    """The kernel's clock status: whether NTP has it `disciplined`, and `error` in seconds."""

    disciplined: bool
    error: float


@dataclass(frozen=True, slots=True)
class Connections:
    """The entries in the kernel's connection table, and its limit."""

    count: int
    limit: int


@dataclass(frozen=True, slots=True)
class Unit:
    """A systemd unit. `restarts` counts its automatic restarts since boot."""

    name: str
    state: str
    restarts: int
    result: str = ""
    pid: int = 0
    loaded: bool = True


Missing = Mapping[str, str]
"""The reason why a probe has no result, by probe name."""


@dataclass(frozen=True)
class NodeFacts:
    """All observations of a node. None means not yet observed.

    `recent` counts the events of the last ten minutes, under the keys ("link", network), ("killed",
    "") and ("restarts", unit).
    """

    node: str
    addresses: Mapping[str, str]
    """This node's address on each network."""
    nics: Mapping[str, Nic | None] | None = None
    switches: Mapping[str, frozenset[str]] | None = None
    """The switches attached to each network, as far as they have announced their names."""
    pools: Mapping[str, Pool] | None = None
    echoes: Mapping[tuple[str, str], Echo] | None = None
    """Echo replies by network and node."""
    spaces: tuple[Space, ...] | None = None
    disks: tuple[Disk, ...] | None = None
    memory: Memory | None = None
    saturated: bool | None = None
    """Whether tasks wait for a CPU nearly all the time."""
    clock: Clock | None = None
    units: tuple[Unit, ...] | None = None
    names: bool | None = None
    """Whether programs on this host can resolve `*.consul`."""
    lost_python: str | None = None
    """The Python version that Bob needs, if it is no longer installed; otherwise ""."""
    freezes: Mapping[str, float] | None = None
    """By VM id, the seconds since a freeze that the guest has not confirmed as thawed."""
    connections: Connections | None = None
    recent: Mapping[tuple[str, str], int] = field(default_factory=dict)
    missing: Missing = field(default_factory=dict)
